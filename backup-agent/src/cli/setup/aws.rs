//! Turns the variables and the profile of the AWS CLI into settings, because the service sees neither.

use quorate_advice::Flag;
use quorate_backup::error::Result;
use quorate_backup::store::{AccessKeys, AwsSettings, FoundKeys, KeyOrigin};
use quorate_input::environment::{self, Environment};
use sha2::{Digest, Sha256};

use super::Settings;
use super::dialogue::Dialogue;
use super::s3_access::{CA_FILE, ENDPOINT, REGION};
use crate::cli::flags::StoreFlags;
use crate::cli::saved_access::is_same_endpoint;
use crate::cli::service::on_host;

/// Names the profile that the saved key is from, with a hash of the key that it had then.
const PROFILE_FILE: &str = "/etc/quorate/s3-profile";

/// A first run takes whatever the AWS CLI would use. Later, only a key that is meant for the service changes anything,
/// because the default profile may belong to another account.
pub(super) async fn adopt(dialogue: &mut Dialogue) -> Result<()> {
    let saved = dialogue.saved.parse::<StoreFlags>().and_then(|flags| flags.buckets());
    let is_first = !saved.is_ok_and(|buckets| !buckets.is_empty());
    let mut aws = AwsSettings::read(&Environment::current()).await;
    if !is_first && aws.named_profile.is_none() {
        aws = AwsSettings::of_variables(&Environment::current());
    }
    let given_file =
        dialogue.given.get(Flag::S3AccessKeyIdFile).map(|file| KeyOrigin::File(file.into()));
    let is_new_store = dialogue.settings.get(Flag::Store) != dialogue.saved.get(Flag::Store);
    if is_first || (is_new_store && (given_file.is_some() || aws.keys.is_some())) {
        adopt_address(dialogue, &aws);
    } else if let Some(endpoint) = other_endpoint(dialogue, &aws) {
        let key = aws.keys.as_ref().map(|found| format!(" and {}", found.origin));
        dialogue.report.line(format!(
            "Ignoring {endpoint}{}. To move the backups there, pass --s3-endpoint.",
            key.unwrap_or_default()
        ));
        aws = AwsSettings::default();
    }
    let lasting = aws.keys.clone().filter(|found| found.session_token.is_none());
    if given_file.is_some() {
        dialogue.s3.key_origin = given_file;
        return Ok(());
    }
    // Like the saved key, its successor is only for the saved endpoint.
    let [now, before] = [&dialogue.settings, &dialogue.saved].map(endpoint_of);
    let rotated =
        if is_first || !is_same_endpoint(&now, &before) { None } else { rotated_key().await };
    match lasting.or(rotated) {
        Some(FoundKeys { keys, origin, .. }) => dialogue.set_keys(&keys, origin)?,
        None if dialogue.settings.get(Flag::S3AccessKeyIdFile).is_none() => {
            dialogue.s3.unused_keys = why_unusable(&aws)
        }
        None => why_unusable(&aws).into_iter().for_each(|reason| {
            dialogue.report.line(format!("Keeping the saved key: {reason}."));
        }),
    }
    Ok(())
}

fn adopt_address(Dialogue { settings, given, .. }: &mut Dialogue, aws: &AwsSettings) {
    // The variable is saved as it is, because it also applies in addition to the system's CAs.
    let of_profile =
        if environment::var_os("AWS_CA_BUNDLE").is_none() { aws.ca_bundle.as_ref() } else { None };
    for (flag, value) in [
        (ENDPOINT.flag, aws.endpoint.as_ref().map(|endpoint| endpoint.url.clone())),
        (REGION.flag, aws.region.clone()),
        (Flag::S3PathStyle, aws.path_style.map(|is_path| is_path.to_string())),
        (
            CA_FILE.flag,
            of_profile.and_then(|file| Some(std::path::absolute(file).ok()?.display().to_string())),
        ),
    ] {
        if let Some(value) = value
            && given.get(flag).is_none()
        {
            settings.set(flag, value);
        }
    }
}

fn endpoint_of(settings: &Settings) -> Option<String> {
    settings.get(ENDPOINT.flag).map(str::to_owned)
}

/// The shell's endpoint, unless it is the service's or a flag overrides it.
fn other_endpoint(dialogue: &Dialogue, aws: &AwsSettings) -> Option<String> {
    if dialogue.given.get(ENDPOINT.flag).is_some() {
        return None;
    }
    let endpoint = aws.endpoint.as_ref()?;
    let is_same = is_same_endpoint(&endpoint_of(&dialogue.settings), &Some(endpoint.url.clone()));
    (!is_same).then(|| endpoint.to_string())
}

/// Why the service cannot have the credentials that the shell offers.
fn why_unusable(aws: &AwsSettings) -> Option<String> {
    if let Some(FoundKeys { origin, .. }) = &aws.keys {
        return Some(format!("the service cannot use {origin}, because it expires"));
    }
    let profile = aws.named_profile.as_deref().unwrap_or("default");
    let indirect =
        format!("the service cannot use the AWS profile {profile}, because it has no access key");
    aws.has_indirect_credentials.then_some(indirect).or_else(|| aws.problem.clone())
}

/// The key of the profile that the saved key is from, if it has changed there since.
async fn rotated_key() -> Option<FoundKeys> {
    let record = std::fs::read_to_string(on_host(PROFILE_FILE)).ok()?;
    let (name, _) = record.trim().rsplit_once(' ')?;
    let found = AwsSettings::of_profile(&Environment::current(), name).await.keys?;
    let is_new = profile_record(name, &found.keys) != record;
    Some(found).filter(|found| is_new && found.session_token.is_none())
}

fn profile_record(name: &str, keys: &AccessKeys) -> String {
    format!("{name} {}\n", hex::encode(Sha256::digest(format!("{}\n{}", keys.id, keys.secret))))
}

/// Plans to remember or to forget the profile, if this run changes the key.
pub(super) async fn record_profile(dialogue: &mut Dialogue) -> Result<()> {
    let (file, has_key) =
        (on_host(PROFILE_FILE), dialogue.settings.get(Flag::S3AccessKeyIdFile).is_some());
    let changes = &mut dialogue.report.changes;
    match &dialogue.s3.key_origin {
        Some(KeyOrigin::Profile(name)) if has_key => {
            let found = AwsSettings::of_profile(&Environment::current(), name).await.keys;
            found.map_or(Ok(()), |found| {
                changes.write_secret(file, profile_record(name, &found.keys))
            })
        }
        None if has_key => Ok(()),
        _ if file.exists() => changes.remove_secret(file),
        _ => Ok(()),
    }
}
