//! Builds the S3 client: endpoint, region, credentials, TLS, proxy and timeouts.

use std::time::Duration;

use aws_config::Region;
use aws_config::imds::region::ImdsRegionProvider;
use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::{RetryPartition, TokenBucket};
use aws_sdk_s3::config::{
    Builder, RequestChecksumCalculation, ResponseChecksumValidation, SharedHttpClient,
};
use quorate_advice::Flag;
use quorate_net::MemberUrl;

use super::aws_settings::{AwsSettings, ca_bundle_variable};
use super::credentials::RoleCredentials;
use super::errors::{RetryWhenBusy, required_setting};
use super::{connector, sdk_environment};
use crate::error::{BackupError, Result};
use crate::store::options::S3Options;
use crate::store::snapshot_store::RequiredSetting;
use crate::system::http::CONNECT_TIMEOUT;

/// The SDK's default of 3 is too low for a job that runs once an hour.
const ATTEMPTS_MAX: u32 = 6;
const DEFAULT_REGION: Region = Region::from_static("us-east-1");
/// A store that hangs delays the others by this much.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Alibaba OSS, Tencent COS and Huawei OBS reject a bucket in the path. The probe finds that out too, but not during an outage.
const VIRTUAL_HOST_DOMAINS: [&str; 3] = [".aliyuncs.com", ".myqcloud.com", ".myhuaweicloud.com"];

pub(super) struct Connection {
    pub client: Client,
    /// Completed with the AWS settings.
    pub options: S3Options,
    pub names: Names,
    /// What the store has asked for in place of a default.
    pub corrections: Vec<RequiredSetting>,
}

/// How errors name the server and the credentials.
#[derive(Clone, Debug)]
pub(super) struct Names {
    pub server: String,
    pub credentials: String,
}

impl S3Options {
    /// Fills in the address from `aws`, where it is unset.
    pub fn with_address_of(mut self, aws: &AwsSettings) -> Self {
        self.endpoint = self.endpoint.or_else(|| Some(aws.endpoint.as_ref()?.url.clone()));
        self.region = self.region.or_else(|| aws.region.clone());
        self.path_style = self.path_style.or(aws.path_style);
        self
    }
}

pub(super) async fn connect(bucket: &str, given: &S3Options) -> Result<Connection> {
    let aws = given.aws_settings().await;
    let options = given.clone().with_address_of(&aws);
    let server = server_name(given, &aws)?;
    let environment = &given.environment;
    let bundle = aws.ca_bundle.clone().or_else(|| ca_bundle_variable(environment));
    let http = connector::with_bundle(environment, options.ca_file.as_deref(), bundle.as_deref())?;
    let region = match &options.region {
        Some(region) => Region::new(region.clone()),
        None => likely_region(&options, &http).await,
    };
    let loader = sdk_environment::loader(environment, &http)
        .region(region.clone())
        .retry_config(RetryConfig::standard().with_max_attempts(ATTEMPTS_MAX))
        .timeout_config(timeouts(options.timeout))
        // This protection aborts uploads over slow links. The module `stall` detects stalls instead.
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
    let (loader, credentials) = match options.find_keys(&aws)? {
        Some(found) => {
            let name = options.key_origin.as_ref().unwrap_or(&found.origin).to_string();
            (loader.credentials_provider(found.into_credentials()), name)
        }
        None => {
            let aws = options.reads_aws_settings.then_some(aws);
            let role = RoleCredentials::new(environment.clone(), http, region, aws);
            (loader.credentials_provider(role), "the role".to_owned())
        }
    };
    let mut config = Builder::from(&loader.load().await)
        // Many compatible stores reject the checksum headers that newer SDKs add by default. Uploads request theirs explicitly.
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        .retry_classifier(RetryWhenBusy)
        // By default all requests share 100 retries, which concurrent ones would use up early in a short outage.
        .retry_partition(
            RetryPartition::custom("s3").token_bucket(TokenBucket::unlimited()).build(),
        )
        .force_path_style(options.path_style.unwrap_or_else(|| likely_path_style(&options)));
    // This also discards an endpoint that the SDK has read by itself.
    config.set_endpoint_url(options.endpoint.clone());
    let (config, corrections) = Box::pin(correct_guesses(config, bucket, &options)).await;
    let (client, names) = (Client::from_conf(config.build()), Names { server, credentials });
    Ok(Connection { client, options, names, corrections })
}

/// Also rejects an endpoint that is not a URL.
fn server_name(given: &S3Options, aws: &AwsSettings) -> Result<String> {
    let (url, name) = match (&given.endpoint, &aws.endpoint) {
        (Some(url), _) => (url, url.clone()),
        (None, Some(endpoint)) => (&endpoint.url, endpoint.to_string()),
        (None, None) => return Ok("AWS".to_owned()),
    };
    let hint = "Write it as http://host:port or https://host.";
    if url.contains('@') {
        return Err(BackupError::configuration("the S3 endpoint contains credentials", hint));
    }
    if !matches!(MemberUrl::new(url).scheme, Some("http" | "https")) {
        return Err(BackupError::configuration(format!("S3 endpoint {name} is not a URL"), hint));
    }
    Ok(name)
}

/// EC2's metadata service knows nothing of other providers, and elsewhere times out.
async fn likely_region(options: &S3Options, http: &SharedHttpClient) -> Region {
    if options.endpoint.as_ref().is_some_and(|url| !url.contains(".amazonaws.")) {
        return DEFAULT_REGION;
    }
    let Ok(client) = sdk_environment::instance_metadata(&options.environment, http).await else {
        return DEFAULT_REGION;
    };
    let of_instance = ImdsRegionProvider::builder().imds_client(client).build();
    of_instance.region().await.unwrap_or(DEFAULT_REGION)
}

fn likely_path_style(options: &S3Options) -> bool {
    let host = options.endpoint.as_deref().map(quorate_net::host_of);
    host.is_some_and(|host| !VIRTUAL_HOST_DOMAINS.iter().any(|domain| host.ends_with(domain)))
}

/// Follows the store if it rejects a region or an addressing style that nobody has set.
async fn correct_guesses(
    mut config: Builder,
    bucket: &str,
    options: &S3Options,
) -> (Builder, Vec<RequiredSetting>) {
    let mut corrections = Vec::new();
    let has_name = options.endpoint.as_ref().is_some_and(|url| MemberUrl::new(url).ip().is_none());
    let mut is_style_open = options.path_style.is_none() && has_name;
    let mut is_region_open = options.region.is_none();
    while is_style_open || is_region_open {
        let client =
            Client::from_conf(config.clone().retry_config(RetryConfig::disabled()).build());
        let request = Box::pin(client.list_objects_v2().bucket(bucket).max_keys(1).send());
        let Ok(Err(error)) = tokio::time::timeout(PROBE_TIMEOUT, request).await else { break };
        let Some(setting) = required_setting(&error) else { break };
        if setting.flag == Flag::S3Region && std::mem::take(&mut is_region_open) {
            config = config.region(Region::new(setting.value.clone()));
        } else if setting.flag == Flag::S3PathStyle && std::mem::take(&mut is_style_open) {
            config = config.force_path_style(false);
        } else {
            break;
        }
        corrections.push(setting);
    }
    (config, corrections)
}

/// Timeouts for a request without a large body. One attempt gets half of the total, which leaves time to retry on a dead connection.
fn timeouts(silence_max: Duration) -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(CONNECT_TIMEOUT)
        .operation_attempt_timeout(silence_max / 2)
        .operation_timeout(silence_max)
        .build()
}
