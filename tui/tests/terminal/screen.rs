//! Reads facts from the dashboard's screen.

/// The number of the member whose row says "leader".
pub fn leader(screen: &str) -> Option<usize> {
    let mut rows = screen.lines().filter(|line| line.contains(" leader "));
    let row = rows.find(|line| line.contains(['●', '◆', '▲']))?;
    row.split_whitespace().find_map(|word| word.strip_prefix('n')?.parse::<usize>().ok())
}
