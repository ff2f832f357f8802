//! The process's environment variables, completed with those of the backup service.
//!
//! A process cannot change its environment safely. So code that a service's variable must reach reads it here, gives
//! [`adopted`] to its children, and passes the values to libraries that would read the environment themselves.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::sync::{PoisonError, RwLock};

use crate::tidy;

static ADOPTED: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Adds variables for the rest of the process. One that is set and not blank, or was adopted earlier, keeps its value.
pub fn adopt(variables: BTreeMap<String, String>) {
    let mut adopted = ADOPTED.write().unwrap_or_else(PoisonError::into_inner);
    for (name, value) in Environment::with(variables).added {
        adopted.entry(name).or_insert(value);
    }
}

/// The variables that a child would not inherit.
pub fn adopted() -> BTreeMap<String, String> {
    Environment::current().added
}

/// `None` if the variable is unset, or is not text.
pub fn var(name: &str) -> Option<String> {
    Environment::current().var(name)
}

pub fn var_os(name: impl AsRef<OsStr>) -> Option<OsString> {
    Environment::current().var_os(name)
}

/// The real variables and some added ones, as a value. The dashboard opens several stores, and each gets only its own.
#[derive(Clone)]
pub struct Environment {
    added: BTreeMap<String, String>,
}

impl Environment {
    /// With the variables that the process has adopted so far.
    pub fn current() -> Self {
        Self { added: ADOPTED.read().unwrap_or_else(PoisonError::into_inner).clone() }
    }

    /// With `variables` in place of the adopted ones. One that is really set and not blank keeps its value.
    pub fn with(mut variables: BTreeMap<String, String>) -> Self {
        let is_set = |name| std::env::var(name).is_ok_and(|value| !tidy(&value).value.is_empty());
        variables.retain(|name, value| is_valid(name, value) && !is_set(name.clone()));
        Self { added: variables }
    }

    pub fn added(&self) -> &BTreeMap<String, String> {
        &self.added
    }

    pub fn var(&self, name: &str) -> Option<String> {
        self.var_os(name)?.into_string().ok()
    }

    pub fn var_os(&self, name: impl AsRef<OsStr>) -> Option<OsString> {
        let added = name.as_ref().to_str().and_then(|name| self.added.get(name));
        added.map(OsString::from).or_else(|| std::env::var_os(name))
    }

    /// Omits variables that are not text.
    pub fn vars(&self) -> BTreeMap<String, String> {
        let real = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        real.chain(self.added.clone()).collect()
    }
}

/// Omits the values, which may be secrets.
impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.added.keys()).finish()
    }
}

/// systemd does not pass invalid assignments to the service either.
fn is_valid(name: &str, value: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
        && !value.contains('\0')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(variables: &[(&str, &str)]) -> BTreeMap<String, String> {
        variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn only_valid_variables_that_are_unset_are_added() {
        let invalid = [("1A", "x"), ("A-B", "x"), ("", "x"), ("QUORATE_NUL", "\0")];
        assert_eq!(Environment::with(map(&invalid)).added(), &map(&[]));

        let environment = Environment::with(map(&[("PATH", "/nowhere"), ("QUORATE_A", "secret")]));
        assert_eq!(environment.var_os("PATH"), std::env::var_os("PATH"));
        assert_eq!(environment.var("QUORATE_A").as_deref(), Some("secret"));
        assert_eq!(environment.vars()["QUORATE_A"], "secret");
        assert_eq!(format!("{environment:?}"), r#"{"QUORATE_A"}"#);
    }

    #[test]
    fn adopted_variables_do_not_reach_another_environment() {
        adopt(map(&[("QUORATE_B", "first")]));
        adopt(map(&[("QUORATE_B", "second")]));
        assert_eq!(var("QUORATE_B").as_deref(), Some("first"));
        assert_eq!(Environment::with(map(&[])).var("QUORATE_B"), None);
    }
}
