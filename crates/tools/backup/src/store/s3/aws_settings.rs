//! Reads the variables and the profile of the AWS CLI, so that a setting from them means the same as our flag.

use std::fmt;
use std::path::PathBuf;

use aws_config::profile::{Profile, ProfileSet};
use aws_runtime::env_config::property::PropertiesKey;
use quorate_advice::text::printable;
use quorate_input::environment::Environment;
use quorate_input::{bare_secret, tidy};

use super::credentials::{FoundKeys, KeyOrigin};
use super::sdk_environment;
use crate::store::options::AccessKeys;

const DEFAULT_PROFILE: &str = "default";
/// With one of these, the SDK gets a profile's credentials from elsewhere, even if the profile has keys.
const INDIRECT_CREDENTIALS: [&str; 6] = [
    "role_arn",
    "credential_source",
    "credential_process",
    "sso_session",
    "sso_start_url",
    "login_session",
];

/// Variables take precedence over the profile, as they do for the AWS CLI.
#[derive(Clone, Debug, Default)]
pub struct AwsSettings {
    pub endpoint: Option<Endpoint>,
    pub region: Option<String>,
    pub path_style: Option<bool>,
    pub ca_bundle: Option<PathBuf>,
    pub keys: Option<FoundKeys>,
    /// Set if a variable selects the profile.
    pub named_profile: Option<String>,
    /// Whether the profile signs in, assumes a role or runs a program for its credentials.
    pub has_indirect_credentials: bool,
    /// Why there are no keys, although the operator has tried to supply them.
    pub problem: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Endpoint {
    pub url: String,
    /// The variable or the profile that sets it.
    pub source: String,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (from {})", self.url, self.source)
    }
}

impl AwsSettings {
    pub async fn read(environment: &Environment) -> Self {
        let variable = |name| variable(environment, name);
        let named = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let mut settings =
            Self::of_profile(environment, named.as_deref().unwrap_or(DEFAULT_PROFILE)).await;
        settings.named_profile = named;
        settings.override_with_variables(environment);
        settings
    }

    /// Ignores the profile.
    pub fn of_variables(environment: &Environment) -> Self {
        let mut settings = Self::default();
        settings.override_with_variables(environment);
        settings
    }

    /// Ignores the variables, except for those that locate the files.
    pub async fn of_profile(environment: &Environment, name: &str) -> Self {
        let loaded = sdk_environment::profiles(environment, Some(name)).await;
        let with_problem = |problem| Self { problem: Some(problem), ..Self::default() };
        let all = match loaded {
            Ok(all) => all,
            Err(error) => {
                let cause = quorate_net::causes(&error).last().map(ToString::to_string);
                let words = Vec::from_iter(cause.iter().flat_map(|text| text.split_whitespace()));
                return with_problem(format!("the AWS profiles are invalid: {}", words.join(" ")));
            }
        };
        match all.get_profile(name) {
            Some(profile) => Self::from_profile(environment, profile, &all),
            None if name == DEFAULT_PROFILE => Self::default(),
            None => with_problem(no_such_profile(name, &all)),
        }
    }

    fn from_profile(environment: &Environment, profile: &Profile, all: &ProfileSet) -> Self {
        let get = |name: &str| profile.get(name).and_then(clean);
        let of_service = get("services").and_then(|section| service_endpoint(all, &section));
        let ignores_endpoints = variable(environment, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
            .or_else(|| get("ignore_configured_endpoint_urls"))
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        // Several providers document this form, which a plugin of the AWS CLI reads.
        let of_plugin = ["s3", "s3api"].iter().find_map(|it| nested(profile, it, "endpoint_url"));
        let url = if ignores_endpoints {
            None
        } else {
            of_service.or(of_plugin).or_else(|| get("endpoint_url"))
        };
        let origin = KeyOrigin::Profile(profile.name().to_owned());
        let has_indirect_credentials = INDIRECT_CREDENTIALS.iter().any(|name| get(name).is_some());
        let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
        let keys = found_keys(names.map(get), origin).filter(|_| !has_indirect_credentials);
        let source = format!("the AWS profile {}", profile.name());
        Self {
            endpoint: url.map(|url| Endpoint { url, source }),
            region: get("region"),
            path_style: path_style(profile),
            ca_bundle: get("ca_bundle").map(|path| expand_home(environment, &path)),
            keys,
            has_indirect_credentials,
            ..Self::default()
        }
    }

    fn override_with_variables(&mut self, environment: &Environment) {
        let variable = |name: &str| variable(environment, name);
        let ignores_endpoints = variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let endpoint =
            |name: &str| Some(Endpoint { url: variable(name)?, source: name.to_owned() });
        let endpoint = endpoint("AWS_ENDPOINT_URL_S3").or_else(|| endpoint("AWS_ENDPOINT_URL"));
        self.endpoint = endpoint.filter(|_| !ignores_endpoints).or(self.endpoint.take());
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        self.region = region.or(self.region.take());
        self.ca_bundle = ca_bundle_variable(environment).or(self.ca_bundle.take());

        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
        let values = names.map(|name| secret_variable(environment, name));
        if values[0].is_some() != values[1].is_some() {
            let unset = names[usize::from(values[0].is_some())];
            self.problem.get_or_insert(format!("{unset} is not set"));
        }
        self.keys = found_keys(values, KeyOrigin::Variables).or(self.keys.take());
    }
}

pub(super) fn ca_bundle_variable(environment: &Environment) -> Option<PathBuf> {
    variable(environment, "AWS_CA_BUNDLE").map(PathBuf::from)
}

fn variable(environment: &Environment, name: &str) -> Option<String> {
    clean(&environment.var(name)?)
}

fn secret_variable(environment: &Environment, name: &str) -> Option<String> {
    let value = environment.var(name)?;
    Some(bare_secret(&value).trim().to_owned()).filter(|value| !value.is_empty())
}

fn clean(value: &str) -> Option<String> {
    Some(tidy(value).value.to_owned()).filter(|value| !value.is_empty())
}

fn found_keys([id, secret, token]: [Option<String>; 3], origin: KeyOrigin) -> Option<FoundKeys> {
    Some(FoundKeys { keys: AccessKeys { id: id?, secret: secret? }, session_token: token, origin })
}

/// `endpoint_url` under `s3` in the section `[services NAME]`.
fn service_endpoint(all: &ProfileSet, section: &str) -> Option<String> {
    let key = PropertiesKey::builder().section_key("services").section_name(section);
    let key = key.property_name("s3").sub_property_name("endpoint_url").build().ok()?;
    clean(all.other_sections().get(&key)?)
}

/// A setting among the indented lines under a profile's `SERVICE =`.
fn nested(profile: &Profile, service: &str, setting: &str) -> Option<String> {
    let mut settings = profile.get(service)?.lines().filter_map(|line| line.split_once('='));
    let (_, value) = settings.rfind(|(name, _)| name.trim() == setting)?;
    clean(value)
}

fn path_style(profile: &Profile) -> Option<bool> {
    match nested(profile, "s3", "addressing_style")?.to_lowercase().as_str() {
        "path" => Some(true),
        "virtual" => Some(false),
        _ => None,
    }
}

fn expand_home(environment: &Environment, path: &str) -> PathBuf {
    let home = environment.added().get("HOME").map(PathBuf::from).or_else(std::env::home_dir);
    let in_home = home.zip(path.strip_prefix("~/"));
    in_home.map_or_else(|| path.into(), |(home, rest)| home.join(rest))
}

fn no_such_profile(name: &str, all: &ProfileSet) -> String {
    let mut known = Vec::from_iter(all.profiles());
    known.sort_unstable();
    let others = match known.join(", ") {
        none if none.is_empty() => none,
        names => format!(" (there are: {names})"),
    };
    printable(format!("the AWS profile {name} does not exist{others}").as_bytes())
}
