//! A measurement that is known, unknown with a reason, or stale with its age.
//!
//! Not meant for configuration or for facts that cannot be missing. An unknown value is never shown or summed as 0.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::SerializeMap};

/// The reason of a value that has not been polled yet.
pub(super) const NO_RESPONSE_YET: &str = "no response yet";

/// One measurement of the cluster.
///
/// In JSON: `{"value": v}`, `{"value": v, "age_ms": n}` or `{"unknown": "reason"}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value<T> {
    /// Reported in the newest round.
    Known(T),
    /// Never reported; the reason is a lower-case fragment.
    Unknown(String),
    /// Reported once, but the newest attempt failed or is overdue.
    Stale {
        value: T,
        /// The time since that report.
        age: Duration,
    },
}

/// A value that has not been polled yet.
impl<T> Default for Value<T> {
    fn default() -> Self {
        Self::unknown(NO_RESPONSE_YET)
    }
}

impl<T> Value<T> {
    /// An unknown value with its reason.
    pub fn unknown(reason: impl Into<String>) -> Self {
        Self::Unknown(reason.into())
    }

    /// The value, only while it is fresh.
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(value) => Some(value),
            Self::Unknown(_) | Self::Stale { .. } => None,
        }
    }

    /// The value, fresh or stale.
    pub fn last(&self) -> Option<&T> {
        match self {
            Self::Known(value) | Self::Stale { value, .. } => Some(value),
            Self::Unknown(_) => None,
        }
    }

    /// Whether only an outdated value is available.
    pub fn is_stale(&self) -> bool {
        matches!(self, Self::Stale { .. })
    }

    /// Why there is no value; `None` if there is one.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Unknown(reason) => Some(reason),
            Self::Known(_) | Self::Stale { .. } => None,
        }
    }

    /// Whether it has not been polled yet, so waiting may help.
    pub fn is_pending(&self) -> bool {
        self.reason() == Some(NO_RESPONSE_YET)
    }

    pub fn as_ref(&self) -> Value<&T> {
        match self {
            Self::Known(value) => Value::Known(value),
            Self::Unknown(reason) => Value::Unknown(reason.clone()),
            Self::Stale { value, age } => Value::Stale { value, age: *age },
        }
    }

    /// Maps the value, preserving its freshness.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Value<U> {
        match self {
            Self::Known(value) => Value::Known(change(value)),
            Self::Unknown(reason) => Value::Unknown(reason),
            Self::Stale { value, age } => Value::Stale { value: change(value), age },
        }
    }

    /// Like [`Value::map`], but an error makes the value unknown.
    pub fn try_map<U>(self, change: impl FnOnce(T) -> Result<U, String>) -> Value<U> {
        match self {
            Self::Known(value) => change(value).map_or_else(Value::Unknown, Value::Known),
            Self::Unknown(reason) => Value::Unknown(reason),
            Self::Stale { value, age } => {
                change(value).map_or_else(Value::Unknown, |value| Value::Stale { value, age })
            }
        }
    }

    /// This value, or `other` if this one is unknown.
    pub fn or(self, other: impl FnOnce() -> Self) -> Self {
        if matches!(self, Self::Unknown(_)) { other() } else { self }
    }
}

impl<T: Serialize> Serialize for Value<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        match self {
            Self::Known(value) => map.serialize_entry("value", value)?,
            Self::Unknown(reason) => map.serialize_entry("unknown", reason)?,
            Self::Stale { value, age } => {
                map.serialize_entry("value", value)?;
                map.serialize_entry("age_ms", &age.as_millis())?;
            }
        }
        map.end()
    }
}

/// The union of the fields of the three JSON forms.
#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
struct Form<T> {
    // Distinguishes an explicit null from a missing field.
    #[serde(default = "Option::default", deserialize_with = "deserialize_present")]
    value: Option<T>,
    unknown: Option<String>,
    age_ms: Option<u64>,
}

fn deserialize_present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Value<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Form::deserialize(deserializer)? {
            Form { value: Some(value), age_ms: Some(age), .. } => {
                Ok(Self::Stale { value, age: Duration::from_millis(age) })
            }
            Form { value: Some(value), .. } => Ok(Self::Known(value)),
            Form { unknown: Some(reason), .. } => Ok(Self::Unknown(reason)),
            _ => Err(D::Error::custom("expected a `value` or an `unknown` field")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON distinguishes the three states and never contains a made-up 0.
    #[test]
    fn json_distinguishes_the_three_states() {
        let json = |value: Value<u64>| serde_json::to_string(&value).unwrap();
        assert_eq!(json(Value::Known(7)), r#"{"value":7}"#);
        assert_eq!(json(Value::unknown("no answer")), r#"{"unknown":"no answer"}"#);
        let stale = Value::Stale { value: 7, age: Duration::from_millis(1500) };
        assert_eq!(json(stale), r#"{"value":7,"age_ms":1500}"#);
        let back = |json| serde_json::from_str::<Value<Option<u64>>>(json).unwrap();
        assert_eq!(back(r#"{"value":null}"#), Value::Known(None));
        assert_eq!(back(r#"{"unknown":"x"}"#), Value::unknown("x"));
        assert!(back(r#"{"value":7,"age_ms":1500}"#).is_stale());
    }

    #[test]
    fn map_keeps_freshness() {
        let age = Duration::from_secs(3);
        assert_eq!(Value::Stale { value: 2, age }.map(|n| n * 2), Value::Stale { value: 4, age });
        assert_eq!(
            Value::Known(0).try_map(|_: i32| Err::<i32, _>("not reported".into())),
            Value::unknown("not reported")
        );
    }
}
