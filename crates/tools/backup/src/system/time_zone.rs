//! The host's time zone, or the one in the service's `TZ`.

use jiff::tz::TimeZone;
use quorate_input::environment;

pub fn local_time_zone() -> TimeZone {
    match environment::adopted().get("TZ") {
        Some(value) => parse(value).unwrap_or_else(TimeZone::unknown),
        None => TimeZone::system(),
    }
}

/// Accepts the forms that jiff does in a real `TZ`: a POSIX rule, a name, or a file.
fn parse(value: &str) -> Option<TimeZone> {
    let path = value.trim_start_matches(':');
    let name = path.rsplit_once("zoneinfo/").map_or(path, |(_, name)| name);
    let zone = TimeZone::posix(value).or_else(|_| TimeZone::get(name)).ok();
    zone.or_else(|| TimeZone::tzif(path, &std::fs::read(path).ok()?).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_names_and_paths_are_accepted() {
        for value in ["JST-9", "Asia/Tokyo", ":Asia/Tokyo", ":/usr/share/zoneinfo/Asia/Tokyo"] {
            let offset = parse(value).expect(value).to_offset(jiff::Timestamp::UNIX_EPOCH);
            assert_eq!(offset, jiff::tz::offset(9), "{value}");
        }
        assert!(parse("Nowhere/City").is_none());
    }
}
