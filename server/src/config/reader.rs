//! Reads the raw text of each flag as a number, duration, list or URL. Combinations of flags are checked in
//! `validation`.

use super::parse::{Source, Values};
use super::{ConfigError, FLAGS, ListenUrl, UrlError, parse_url_list};
use quorate_input::{parse_bool, parse_duration, parse_int, parse_uint};
use std::path::PathBuf;
use std::time::Duration;

pub(super) struct Reader<'a>(pub(super) &'a Values);

impl Reader<'_> {
    pub(super) fn text(&self, flag: &'static str) -> String {
        self.0.get(flag).map(|(value, _)| value.clone()).unwrap_or_default()
    }

    /// A comma-separated list without its empty parts.
    pub(super) fn list(&self, flag: &'static str) -> Vec<String> {
        quorate_input::split_list(&self.text(flag)).map(str::to_owned).collect()
    }

    pub(super) fn path(&self, flag: &'static str) -> Option<PathBuf> {
        Some(self.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    /// The error for a malformed value. It exits with code 2 if the value came from a flag, and 1 otherwise.
    pub(super) fn syntax_error(&self, flag: &'static str, reason: String) -> ConfigError {
        match self.0.get(flag) {
            Some((value, Source::Flag)) => {
                ConfigError::Syntax(format!("invalid value {value:?} for flag -{flag}: {reason}"))
            }
            _ => ConfigError::Invalid(format!("invalid --{flag}: {reason}")),
        }
    }

    /// Whether the value was set on the command line or in the environment. The config file does not count, because
    /// etcd allows it to set listen URLs without the matching advertise URLs.
    pub(super) fn is_given(&self, flag: &'static str) -> bool {
        let given =
            |(_, source): &(String, Source)| matches!(source, Source::Flag | Source::Environment);
        self.0.get(flag).is_some_and(given)
    }

    pub(super) fn switch(&self, flag: &'static str) -> Result<bool, ConfigError> {
        let value = self.text(flag);
        let expected = "expected true or false";
        parse_bool(&value).ok_or(ConfigError::Malformed { flag, value, expected })
    }

    /// If etcd's flag is signed and `T` is not, a negative value counts as 0.
    pub(super) fn number<T: TryFrom<i128>>(&self, flag: &'static str) -> Result<T, ConfigError> {
        let value = self.text(flag);
        let number =
            parse_uint(&value).map(i128::from).or_else(|_| parse_int(&value).map(i128::from));
        let number = number.map_err(|_| ConfigError::malformed(flag, &value))?;
        let converted = T::try_from(number).or_else(|_| T::try_from(number.max(0)));
        converted.map_err(|_| self.syntax_error(flag, "value out of range".to_owned()))
    }

    /// Returns `default` if the value is 0.
    pub(super) fn number_or(
        &self,
        flag: &'static str,
        default: usize,
    ) -> Result<usize, ConfigError> {
        Ok(match self.number(flag)? {
            0 => default,
            number => number,
        })
    }

    /// etcd accepts negative durations; they count as 0.
    pub(super) fn time(&self, flag: &'static str) -> Result<Duration, ConfigError> {
        let value = self.text(flag);
        let expected = "expected a duration such as 100ms or 5m";
        let nanos =
            parse_duration(&value).ok().ok_or(ConfigError::Malformed { flag, value, expected })?;
        Ok(Duration::from_nanos(u64::try_from(nanos).unwrap_or(0)))
    }

    pub(super) fn time_or(
        &self,
        flag: &'static str,
        default: Duration,
    ) -> Result<Duration, ConfigError> {
        let time = self.time(flag)?;
        Ok(if time.is_zero() { default } else { time })
    }

    /// An unset variable in a unit file produces an empty value. As in etcd, that stands for the default.
    pub(super) fn urls(&self, flag: &'static str) -> Result<Vec<ListenUrl>, ConfigError> {
        let (text, default) = (self.text(flag), FLAGS.iter().find(|known| known.name == flag));
        match default.filter(|_| text.is_empty()).map_or(text.as_str(), |flag| flag.default) {
            "" => Ok(Vec::new()),
            text => parse_url_list(text).map_err(|error| self.url_error(flag, error)),
        }
    }

    /// As in etcd, a bad URL is a usage error on the command line and a validation error elsewhere.
    fn url_error(&self, flag: &'static str, error: UrlError) -> ConfigError {
        match self.0.get(flag) {
            Some((_, Source::Flag)) => self.syntax_error(flag, error.to_string()),
            _ => ConfigError::Urls(flag, error),
        }
    }

    pub(super) fn listen_urls(&self, flag: &'static str) -> Result<Vec<ListenUrl>, ConfigError> {
        let urls = self.urls(flag)?;
        urls.iter()
            .try_for_each(ListenUrl::check_bindable)
            .map_err(|error| ConfigError::Urls(flag, error))?;
        Ok(urls)
    }

    /// Comma-separated origins, each a URL or `*`.
    pub(super) fn origins(&self, flag: &'static str) -> Result<Vec<String>, ConfigError> {
        let parse = |origin: String| match origin.as_str() {
            "*" => Ok(origin),
            url => ListenUrl::parse(url).map(|url| url.to_string()),
        };
        let origins = self.list(flag).into_iter().map(parse).collect::<Result<_, _>>();
        origins.map_err(|error| self.url_error(flag, error))
    }
}

/// Matches the value against `allowed`, ignoring case.
pub(super) fn one_of<const N: usize>(
    read: &Reader<'_>,
    flag: &'static str,
    allowed: [&'static str; N],
) -> Result<String, ConfigError> {
    let value = read.text(flag);
    if let Some(known) = allowed.iter().find(|known| known.eq_ignore_ascii_case(&value)) {
        return Ok((*known).to_owned());
    }
    let text =
        format!("invalid value {value:?} for --{flag}: expected one of {}", allowed.join(", "));
    Err(ConfigError::Invalid(text))
}
