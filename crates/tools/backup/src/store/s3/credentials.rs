//! Finds the credentials for a bucket, and remembers where they are from.

use std::fmt;
use std::path::PathBuf;

use aws_config::Region;
use aws_config::imds::credentials::ImdsCredentialsProvider;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{self, ProvideCredentials, SharedCredentialsProvider, future};
use aws_sdk_s3::config::{Credentials, SharedHttpClient};
use aws_sdk_s3::error::DisplayErrorContext;
use quorate_input::environment::Environment;
use tokio::sync::Mutex;

use super::aws_settings::AwsSettings;
use super::sdk_environment::{self, CredentialProcesses};
use crate::error::{Result, StoreCause};
use crate::store::options::{AccessKeys, S3Options};
use crate::system::secret::{first_line, systemd_credential};

/// Names of the systemd credentials that hold the S3 keys.
const SYSTEMD_KEYS: (&str, &str) = ("s3-access-key-id", "s3-secret-access-key");

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOrigin {
    Typed,
    /// The file with the key's ID.
    File(PathBuf),
    Service,
    Variables,
    Profile(String),
}

impl fmt::Display for KeyOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Typed => f.write_str("the key"),
            Self::File(file) => write!(f, "the key in {}", file.display()),
            Self::Service => f.write_str("the service's key"),
            Self::Variables => f.write_str("the key in AWS_ACCESS_KEY_ID"),
            Self::Profile(name) => write!(f, "the key in the AWS profile {name}"),
        }
    }
}

#[derive(Clone)]
pub struct FoundKeys {
    pub keys: AccessKeys,
    /// Set if the keys expire.
    pub session_token: Option<String>,
    pub origin: KeyOrigin,
}

impl fmt::Debug for FoundKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.origin.fmt(f)
    }
}

impl FoundKeys {
    pub(super) fn into_credentials(self) -> Credentials {
        Credentials::new(self.keys.id, self.keys.secret, self.session_token, None, "quorate")
    }
}

impl S3Options {
    /// The first of: typed keys, the key files, systemd's credentials, and the keys in `aws`.
    pub fn find_keys(&self, aws: &AwsSettings) -> Result<Option<FoundKeys>> {
        let lasting = |keys, origin| Ok(Some(FoundKeys { keys, session_token: None, origin }));
        if let Some(keys) = &self.typed_keys {
            return lasting(keys.clone(), KeyOrigin::Typed);
        }
        if let Some(files) = &self.key_files {
            return lasting(read_keys(files)?, KeyOrigin::File(files.0.clone()));
        }
        match systemd_credential(SYSTEMD_KEYS.0).zip(systemd_credential(SYSTEMD_KEYS.1)) {
            Some(files) => lasting(read_keys(&files)?, KeyOrigin::Service),
            None => Ok(aws.keys.clone()),
        }
    }

    /// The keys that the client uses. `None` if they expire, or come from a role.
    pub async fn access_keys(&self) -> Result<Option<AccessKeys>> {
        let found = self.find_keys(&self.aws_settings().await)?;
        Ok(found.filter(|found| found.session_token.is_none()).map(|found| found.keys))
    }

    /// Empty if these options do not read them.
    pub async fn aws_settings(&self) -> AwsSettings {
        if self.reads_aws_settings {
            AwsSettings::read(&self.environment).await
        } else {
            AwsSettings::default()
        }
    }
}

fn read_keys((id_file, secret_file): &(PathBuf, PathBuf)) -> Result<AccessKeys> {
    let key = |file| first_line(file).map(|line| line.trim().to_owned());
    Ok(AccessKeys { id: key(id_file)?, secret: key(secret_file)? })
}

/// Why [`RoleCredentials`] has none.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub(super) struct NoCredentials {
    pub cause: StoreCause,
    pub what: String,
}

/// The credentials that the SDK fetches and renews: those of a role, a container or a profile's program.
#[derive(Debug)]
pub(super) struct RoleCredentials {
    environment: Environment,
    http: SharedHttpClient,
    region: Region,
    /// `None` allows only the instance's role.
    aws: Option<AwsSettings>,
    /// Discarded after a failure, because the SDK reports what is wrong with a profile only once.
    chain: Mutex<Option<Chain>>,
}

#[derive(Debug)]
struct Chain {
    provider: SharedCredentialsProvider,
    _processes: CredentialProcesses,
}

impl RoleCredentials {
    pub fn new(
        environment: Environment,
        http: SharedHttpClient,
        region: Region,
        aws: Option<AwsSettings>,
    ) -> Self {
        Self { environment, http, region, aws, chain: Mutex::default() }
    }

    async fn load(&self) -> provider::Result {
        let mut kept = self.chain.lock().await;
        let chain = match kept.take() {
            Some(chain) => chain,
            None => Box::pin(self.new_chain()).await.map_err(|error| self.explain(&error))?,
        };
        let credentials =
            chain.provider.provide_credentials().await.map_err(|error| self.explain(&error))?;
        *kept = Some(chain);
        Ok(credentials)
    }

    async fn new_chain(&self) -> Result<Chain, CredentialsError> {
        let Some(aws) = &self.aws else {
            let client = sdk_environment::instance_metadata(&self.environment, &self.http).await?;
            let role = ImdsCredentialsProvider::builder().imds_client(client).build();
            let provider = SharedCredentialsProvider::new(role);
            return Ok(Chain { provider, _processes: CredentialProcesses::default() });
        };
        let processes = CredentialProcesses::new(&self.environment).await;
        let processes = processes.map_err(CredentialsError::provider_error)?;
        let mut loader = sdk_environment::loader(&self.environment, &self.http)
            .profile_files(processes.files.clone())
            .region(self.region.clone());
        if let Some(name) = &aws.named_profile {
            loader = loader.profile_name(name);
        }
        let provider = loader.load().await.credentials_provider();
        let provider = provider.ok_or_else(CredentialsError::not_loaded_no_source)?;
        Ok(Chain { provider, _processes: processes })
    }

    /// The SDK's own message lists every provider of its chain, or blames the last one, which is EC2's metadata service.
    fn explain(&self, error: &CredentialsError) -> CredentialsError {
        let text = DisplayErrorContext(error).to_string();
        tracing::debug!(target: super::errors::DETAILS, "{text}");
        let aws = self.aws.as_ref();
        let profile = aws.and_then(|aws| aws.named_profile.as_deref()).unwrap_or("default");
        let is_absent = matches!(error, CredentialsError::CredentialsNotLoaded(_))
            || text.contains("IMDS session token");
        // The SDK is built without its two providers that sign in with a browser, and reports them as missing features.
        let (cause, what) = if text.contains("requires following cargo feature") {
            let how = "signs in with SSO or `aws login`, which is not supported";
            (StoreCause::SignInProfile, format!("the AWS profile {profile} {how}"))
        } else if let Some(problem) = aws.and_then(|aws| aws.problem.as_ref()) {
            (StoreCause::NoCredentials, format!("no S3 credentials were found: {problem}"))
        } else if is_absent {
            (StoreCause::NoCredentials, "no S3 credentials were found".to_owned())
        } else {
            let reason = crate::system::http::root_cause(error);
            let reason = reason.trim_start_matches("ProfileFile provider could not be built: ");
            (StoreCause::CredentialSource, format!("cannot get S3 credentials: {reason}"))
        };
        CredentialsError::provider_error(NoCredentials { cause, what })
    }
}

impl ProvideCredentials for RoleCredentials {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(self.load())
    }
}
