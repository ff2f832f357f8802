//! The S3 keys that `setup` has saved, for commands that are run by hand. They go only to the endpoint that they were saved for.

use std::sync::Once;

use quorate_advice::progress::report_step;
use quorate_backup::error::Result;
use quorate_backup::store::{AwsSettings, KeyOrigin, S3Options};

use super::flags::StoreFlags;
use super::service::{self, SETTINGS_FILE, on_host};
use super::setup::Settings;

/// A command may open its store several times.
static NOTICE: Once = Once::new();

/// The service's buckets that have saved keys, each with its options.
#[derive(Default)]
pub struct SavedAccess(Vec<(String, S3Options)>);

impl SavedAccess {
    /// Empty if the settings cannot be read, or if an AWS profile may decide where the keys go.
    pub fn read() -> Self {
        let service = on_host(SETTINGS_FILE).exists().then(service::read).and_then(Result::ok);
        let service = service.filter(|service| !service::has_own_aws_settings(service));
        let variables = service.and_then(|service| service::own_variables(&service).ok());
        variables.map(|all| Self::of(&Settings::of_variables(&all))).unwrap_or_default()
    }

    pub fn of(settings: &Settings) -> Self {
        let flags = settings.parse::<StoreFlags>();
        let mut buckets = flags.and_then(|flags| flags.buckets()).unwrap_or_default();
        buckets.retain(|(_, options)| options.key_files.is_some());
        Self(buckets)
    }

    /// Whether the keys in `options` are saved ones, but not for its endpoint.
    pub fn forbids(&self, options: &S3Options) -> bool {
        let mut same_keys =
            self.0.iter().filter(|(_, saved)| has_keys_of(options, saved)).peekable();
        same_keys.peek().is_some()
            && !same_keys.any(|(_, saved)| is_same_endpoint(&options.endpoint, &saved.endpoint))
    }

    /// Adds the saved keys if `options` lead to their store, and have no others. Otherwise records why they are left out.
    pub fn apply(&self, bucket: &str, options: S3Options, aws: &AwsSettings) -> Result<S3Options> {
        let of_bucket = self.0.iter().find(|(saved, _)| saved == bucket);
        let mut nearest_first = of_bucket.into_iter().chain(&self.0).map(|(_, saved)| saved);
        if let Some(saved) = nearest_first.clone().find(|saved| has_keys_of(&options, saved)) {
            return Ok(with_access_of(options, saved));
        }
        let origin = options.find_keys(aws)?.map(|found| found.origin);
        if self.0.is_empty() || origin == Some(KeyOrigin::Service) {
            return Ok(options);
        }
        if origin.is_some() || aws.has_indirect_credentials || aws.named_profile.is_some() {
            let unused = "the key that setup has saved is used only if no other is set";
            return Ok(S3Options { unused_keys: of_bucket.map(|_| unused.to_owned()), ..options });
        }
        let saved = match options.clone().with_address_of(aws).endpoint {
            // In another region, a bucket of the same name is another one.
            None => of_bucket.map(|(_, saved)| saved).filter(|saved| {
                options.region.is_none()
                    || saved.endpoint.is_none()
                    || options.region == saved.region
            }),
            named => nearest_first.find(|saved| is_same_endpoint(&named, &saved.endpoint)),
        };
        let unused = match saved {
            Some(saved) if saved.find_keys(aws).is_ok() => {
                if let (None, Some(url)) = (&options.endpoint, &saved.endpoint) {
                    NOTICE.call_once(|| {
                        report_step(&format!("using the service's key, and its endpoint {url}"))
                    });
                }
                return Ok(with_access_of(options, saved));
            }
            Some(_) => "the key that setup has saved needs sudo".to_owned(),
            None => self.describe_unused(),
        };
        Ok(S3Options { unused_keys: Some(unused), ..options })
    }

    /// Says which stores the saved keys are for.
    pub fn describe_unused(&self) -> String {
        let store = |(bucket, saved): &(String, S3Options)| {
            format!("s3://{bucket} at {}", saved.endpoint.as_deref().unwrap_or("AWS"))
        };
        let stores = Vec::from_iter(self.0.iter().map(store)).join(" and ");
        format!("the key that setup has saved was left out, because it is for {stores}")
    }
}

fn has_keys_of(options: &S3Options, saved: &S3Options) -> bool {
    options.typed_keys.is_none() && options.key_files == saved.key_files
}

pub fn is_same_endpoint(one: &Option<String>, other: &Option<String>) -> bool {
    let normal = |url: &Option<String>| Some(url.as_ref()?.trim_end_matches('/').to_lowercase());
    normal(one) == normal(other)
}

/// No variable or profile can then send the keys elsewhere.
fn with_access_of(options: S3Options, saved: &S3Options) -> S3Options {
    let saved = saved.clone();
    S3Options {
        endpoint: options.endpoint.or(saved.endpoint),
        region: options.region.or(saved.region),
        path_style: options.path_style.or(saved.path_style),
        ca_file: options.ca_file.or(saved.ca_file),
        key_files: saved.key_files,
        reads_aws_settings: false,
        ..options
    }
}
