//! Gives the AWS SDK the variables of an [`Environment`]. By itself, it reads only those that the process really has.

use std::collections::HashMap;
use std::fs::File;
use std::io;

use aws_config::profile::{ProfileFileLoadError, ProfileSet};
use aws_config::provider_config::ProviderConfig;
use aws_config::{BehaviorVersion, ConfigLoader, imds};
use aws_credential_types::provider::error::CredentialsError;
use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use aws_sdk_s3::config::SharedHttpClient;
use quorate_input::environment::Environment;

fn variables(environment: &Environment) -> HashMap<String, String> {
    environment.vars().into_iter().collect()
}

pub(super) fn loader(environment: &Environment, http: &SharedHttpClient) -> ConfigLoader {
    // `env` is behind the feature `test-util`, but nothing else sets the variables of a container's credentials.
    aws_config::defaults(BehaviorVersion::latest())
        .env(variables(environment).into())
        .http_client(http.clone())
}

/// `selected` overrides `AWS_PROFILE`.
pub(super) async fn profiles(
    environment: &Environment,
    selected: Option<&str>,
) -> Result<ProfileSet, ProfileFileLoadError> {
    let selected = selected.map(|name| name.to_owned().into());
    let files = EnvConfigFiles::default();
    aws_config::profile::load(&Default::default(), &variables(environment).into(), &files, selected)
        .await
}

/// A client of EC2's metadata service, unless that is disabled.
pub(super) async fn instance_metadata(
    environment: &Environment,
    http: &SharedHttpClient,
) -> Result<imds::Client, CredentialsError> {
    let disabled = environment.var("AWS_EC2_METADATA_DISABLED");
    if disabled.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(CredentialsError::not_loaded("AWS_EC2_METADATA_DISABLED is set"));
    }
    let profiles = profiles(environment, None).await.unwrap_or_default();
    let setting = |key: &str| {
        let variable = environment.var(&format!("AWS_{}", key.to_uppercase()));
        variable.or_else(|| profiles.get(key).map(str::to_owned))
    };
    let config = ProviderConfig::without_region().with_http_client(http.clone());
    let mut client = imds::Client::builder().configure(&config);
    if let Some(url) = setting("ec2_metadata_service_endpoint") {
        client = client.endpoint(url).map_err(CredentialsError::invalid_configuration)?;
    } else if let Some(mode) = setting("ec2_metadata_service_endpoint_mode") {
        let mode = mode.parse::<imds::client::EndpointMode>();
        client = client.endpoint_mode(mode.map_err(CredentialsError::invalid_configuration)?);
    }
    Ok(client.build())
}

/// The profiles, with each `credential_process` changed so that its program gets the added variables too.
///
/// The SDK starts that program's shell itself. The shell reads the variables from a file in this process's memory, so
/// they are neither on disk nor in a command line.
#[derive(Debug, Default)]
pub(super) struct CredentialProcesses {
    pub files: EnvConfigFiles,
    _exports: Option<File>,
}

impl CredentialProcesses {
    pub async fn new(environment: &Environment) -> io::Result<Self> {
        let profiles = profiles(environment, None).await.unwrap_or_default();
        let commands = Vec::from_iter(profiles.profiles().filter_map(|name| {
            Some((name, profiles.get_profile(name)?.get("credential_process")?))
        }));
        if commands.is_empty() || environment.added().is_empty() {
            return Ok(Self::default());
        }
        let export = |(name, value): (&String, &String)| {
            format!("export {name}='{}'\n", value.replace('\'', r"'\''"))
        };
        let (exports, path) =
            in_memory(&String::from_iter(environment.added().iter().map(export)))?;
        let changed = String::from_iter(commands.into_iter().map(|(name, command)| {
            // An indented line continues the value.
            let command = command.replace('\n', "\n ");
            format!("[{name}]\ncredential_process = . {path} && {command}\n")
        }));
        let files = EnvConfigFiles::builder()
            .include_default_config_file(true)
            .include_default_credentials_file(true)
            .with_contents(EnvConfigFileKind::Credentials, changed)
            .build();
        Ok(Self { files, _exports: Some(exports) })
    }
}

/// A file with `text`, and the path by which a child opens it.
#[cfg(target_os = "linux")]
fn in_memory(text: &str) -> io::Result<(File, String)> {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    use rustix::fs::{MemfdFlags, memfd_create};

    let mut file = File::from(memfd_create("variables", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    // In a container that shares the host's /proc, that directory has another number than the process's ID.
    let process = std::fs::canonicalize("/proc/self")?;
    let path = format!("{}/fd/{}", process.display(), file.as_raw_fd());
    Ok((file, path))
}

/// Only Linux has the service.
#[cfg(not(target_os = "linux"))]
fn in_memory(_: &str) -> io::Result<(File, String)> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use aws_config::Region;
    use aws_credential_types::provider::ProvideCredentials;

    use super::*;

    /// Like a service that has `AWS_CONFIG_FILE`, and a variable for the profile's program.
    #[tokio::test]
    async fn a_credential_process_gets_the_added_variables() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let config = directory.path().join("config");
        let json = r#"{"Version":1,"AccessKeyId":"id","SecretAccessKey":"%s"}"#;
        let profile = format!("[profile p]\ncredential_process = printf '{json}' \"$VAULT_KEY\"\n");
        std::fs::write(&config, profile).expect("written");
        let environment = Environment::with(
            [
                ("AWS_CONFIG_FILE".to_owned(), config.display().to_string()),
                ("AWS_EC2_METADATA_DISABLED".to_owned(), "true".to_owned()),
                ("VAULT_KEY".to_owned(), "it's $ecret".to_owned()),
            ]
            .into(),
        );

        let processes = CredentialProcesses::new(&environment).await.expect("the profiles");
        let http = crate::store::http_client(None).expect("a client");
        let loader = loader(&environment, &http).region(Region::new("r")).profile_name("p");
        let config = Box::pin(loader.profile_files(processes.files.clone()).load()).await;
        let provider = config.credentials_provider().expect("a provider");
        let credentials = provider.provide_credentials().await.expect("credentials");
        assert_eq!(credentials.secret_access_key(), "it's $ecret");
    }
}
