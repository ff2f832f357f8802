//! Names of generations. Generation 0 is the original, such as `ID/lease.json`.
//! Generation 1 is `ID/state/lease.json.0000000001`.

/// The subdirectory of a timeline that holds the later generations.
pub const DIRECTORY: &str = "state";
/// Every object that can be written hundreds of times must be listed here.
const OVERWRITTEN: [&str; 7] = [
    "agents.json",
    "alerts.json",
    "checkpoint.json",
    "damaged.json",
    "index.json.zst",
    "lease.json",
    "notes.json",
];

pub fn has_generations(name: &str) -> bool {
    name.split_once('/').is_some_and(|(_, file)| OVERWRITTEN.contains(&file))
}

/// The start of the names of all later generations.
pub fn generation_prefix(original: &str) -> String {
    original.replacen('/', &format!("/{DIRECTORY}/"), 1) + "."
}

/// Names sort in the order of their generations.
pub fn generation_name(original: &str, generation: u64) -> String {
    match generation {
        0 => original.to_owned(),
        _ => format!("{}{generation:010}", generation_prefix(original)),
    }
}

/// The original name and the generation. `None` unless this is a later generation.
pub fn parse_generation(name: &str) -> Option<(String, u64)> {
    let (timeline, rest) = name.split_once('/')?;
    let (file, digits) = rest.strip_prefix(DIRECTORY)?.rsplit_once('.')?;
    let (original, generation) = (format!("{timeline}{file}"), digits.parse().ok()?);
    (has_generations(&original) && generation_name(&original, generation) == name)
        .then_some((original, generation))
}
