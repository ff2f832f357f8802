//! On-screen column headings, where they differ from the exported ones.

/// The heading to display for a column. Columns are declared with their CSV header, which scripts depend on, so a
/// clearer name for the screen is mapped here.
pub fn heading(exported: &'static str) -> &'static str {
    match exported {
        "TRIP" => "RTT",
        "MAY" => "ACCESS",
        "LEFT" => "TTL",
        "OF" => "GRANTED",
        "FROM" => "SOURCE",
        "WHAT" => "TYPE",
        other => other,
    }
}
