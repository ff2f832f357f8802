//! Asks `setup`'s questions for `kubectl quorate backup setup`, which applies the answers to the agent's DaemonSet.
//!
//! Only a pod shows what the cluster can reach, so the plugin reads the store's policy in one. Standard output is a socket to
//! the plugin, which gets each message as a line of JSON.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use quorate_advice::text::printable;
use quorate_advice::{Flag, variable_of};
use quorate_backup::backup::included;
use quorate_backup::cluster_policy::SETTINGS;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::store::StoreList;
use quorate_backup::system::secret::read_text;
use quorate_host::installation::syntax::parse_environment_file;
use quorate_host::installation::{SetupAnswers, SetupMessage, SetupRequest};
use quorate_input::split_list;

use super::dialogue::Dialogue;
use super::drills::Drills;
use super::policy_request::Preview;
use super::s3_access::CA_FILE;
use super::settings::{self, Settings, TEMPLATE};
use super::store::STORE_FLAGS;
use super::{aws, cluster_files, encryption, notify, plan, policy, store};
use crate::cli::flags::StoreFlags;

/// Where the pod mounts the Secret.
const SECRET_DIR: &str = "/etc/quorate";
/// The flags whose files go into the Secret, with their keys there.
const SECRET_FILES: [(Flag, &str); 7] = [
    (Flag::S3AccessKeyIdFile, "s3-access-key-id"),
    (Flag::S3SecretAccessKeyFile, "s3-secret-access-key"),
    (CA_FILE.flag, "s3-ca.crt"),
    (Flag::PasswordFile, "root.password"),
    (Flag::IdentityFile, "age.key"),
    (Flag::NotifyUrlFile, "notify-url"),
    (Flag::HeartbeatUrlFile, "heartbeat-url"),
];

/// `None` unless the plugin runs this command.
pub(super) fn request() -> Result<Option<SetupRequest>> {
    let Ok(json) = std::env::var(SetupRequest::VARIABLE) else { return Ok(None) };
    serde_json::from_str(&json).map(Some).map_err(|error| {
        let what = format!("cannot read the request of kubectl quorate: {error}");
        BackupError::configuration(what, "Install all tools from the same release.")
    })
}

/// A new DaemonSet starts with the defaults of a host, and without keys.
pub(super) fn saved_settings(request: &SetupRequest) -> Settings {
    let mut variables = request.variables.clone();
    if !variables.contains_key(&Flag::Store.variable()) {
        let defaults = parse_environment_file(TEMPLATE).into_iter();
        variables.extend(defaults.map(|default| (default.name, default.value)));
        variables.retain(|name, _| !Flag::S3_KEY_FILES.map(Flag::variable).contains(name));
    }
    Settings::of_variables(&variables)
}

/// Shows the plan on standard error, and sends the answers.
pub(super) async fn ask(
    mut dialogue: Dialogue,
    request: &SetupRequest,
    includes_certificates: bool,
) -> Result<()> {
    policy::check_schedules(&dialogue.settings)?;
    notify::configure(&mut dialogue)?;
    if request.is_retry {
        reopen_store_questions(&mut dialogue)?;
    }
    dialogue.installed = Settings::of_variables(&request.installed);
    while let Err(error) = Box::pin(ask_store(&mut dialogue)).await {
        dialogue.retry(error, &[Flag::Store])?;
    }
    policy::add_defaults(&mut dialogue);
    let Some(preview) = read_policy(&dialogue, request)? else { return Ok(()) };
    policy::follow(&mut dialogue, preview)?;
    // The saved private key is in the pod, so it cannot be read here.
    let saved_identity = take_if_saved(&mut dialogue, Flag::IdentityFile);
    encryption::configure(&mut dialogue)?;
    let keys = encryption::keys(&dialogue)?;
    if let Some(path) = &saved_identity {
        dialogue.settings.set(Flag::IdentityFile, path);
    }
    cluster_files::offer(&mut dialogue, request.cluster_files.clone(), includes_certificates)?;
    notify::ask(&mut dialogue).await?;
    policy::configure(&mut dialogue)?;

    let mut readable = dialogue.settings.clone();
    if saved_identity.is_some() {
        readable.set(Flag::IdentityFile, "");
    }
    let run = readable.run()?;
    included::check_options(&run.backup.include, &keys)?;
    let mut alerts = notify::describe(&dialogue, None);
    let keeps_webhook = dialogue.settings.get(Flag::NotifyUrlFile).is_none()
        && dialogue.saved.get(Flag::NotifyUrlFile).is_some()
        && !dialogue.removes_webhook;
    if keeps_webhook {
        "to the saved webhook".clone_into(&mut alerts);
    }
    plan::show(&dialogue, &run, alerts)?;
    send(&SetupMessage::Done(answers(&dialogue, request)?)).map(drop).map_err(lost_plugin)
}

/// `None` if the pod has failed, which the plugin reports. A dry run starts none, and takes the settings for the policy.
fn read_policy(dialogue: &Dialogue, request: &SetupRequest) -> Result<Option<Preview>> {
    if dialogue.is_dry_run {
        dialogue.report.line("A dry run does not read the cluster's policy from the store.");
        return Ok(Some(Preview {
            is_new: dialogue.is_new_store(),
            has_new_bucket: true,
            current: policy::request(dialogue)?.previous,
            wanted: dialogue.settings.policy()?,
            ..Preview::default()
        }));
    }
    let mut plugin =
        send(&SetupMessage::ReadPolicy(answers(dialogue, request)?)).map_err(lost_plugin)?;
    let mut response = String::new();
    plugin.read_to_string(&mut response).map_err(lost_plugin)?;
    if response.is_empty() {
        return Ok(None);
    }
    serde_json::from_str(&response).map(Some).map_err(|error| lost_plugin(error.into()))
}

fn send(message: &SetupMessage) -> io::Result<UnixStream> {
    let mut plugin = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    plugin.write_all(format!("{}\n", serde_json::json!(message)).as_bytes())?;
    Ok(plugin)
}

fn lost_plugin(error: io::Error) -> BackupError {
    let what =
        format!("cannot talk to kubectl quorate: {}", printable(error.to_string().as_bytes()));
    BackupError::configuration(what, "Use the tools and the image of one release.")
}

/// As on a host, a failed check asks again for the store's flags. Their defaults are the last answers, not the flags.
fn reopen_store_questions(dialogue: &mut Dialogue) -> Result<()> {
    for flag in STORE_FLAGS {
        dialogue.given.set(flag, "");
        dialogue.settings.set(flag, dialogue.saved.get(flag).unwrap_or_default());
    }
    if dialogue.settings.get(CA_FILE.flag).is_some() {
        dialogue.ask_shared(&CA_FILE)?;
    }
    Ok(())
}

async fn ask_store(dialogue: &mut Dialogue) -> Result<()> {
    let urls = store::ask_urls(dialogue, "Store for the backups (s3://BUCKET/PREFIX)")?;
    let stores: StoreList = urls.parse()?;
    if stores.directories().next().is_some() && dialogue.saved.get(Flag::Store) != Some(&urls) {
        return Err(BackupError::configuration(
            "a pod's directory is lost with the pod",
            "Name a bucket, as s3://BUCKET/PREFIX.",
        ));
    }
    dialogue.settings.set(Flag::Store, urls);
    aws::adopt(dialogue).await?;
    store::ask_s3(dialogue)?;
    if dialogue.settings.get(Flag::S3AccessKeyIdFile).is_none() {
        if let Some(reason) = dialogue.s3.unused_keys.clone() {
            dialogue.report.line(format!("! No key is used: {reason}."));
        }
        // Whoever applies these manifests creates the Secret separately.
        if dialogue.is_dry_run
            && !dialogue.is_interactive
            && dialogue.saved.get(Flag::Store).is_none()
        {
            for (flag, key) in &SECRET_FILES[..2] {
                dialogue.settings.set(*flag, in_pod(key));
            }
        }
    }
    dialogue.report.store = dialogue.settings.parse::<StoreFlags>()?.describe();
    Ok(())
}

fn take_if_saved(dialogue: &mut Dialogue, flag: Flag) -> Option<String> {
    let saved = dialogue.saved.get(flag).filter(|_| dialogue.given.get(flag).is_none())?;
    dialogue.settings.set(flag, "");
    Some(saved.to_owned())
}

fn in_pod(key: &str) -> String {
    format!("{SECRET_DIR}/{key}")
}

fn answers(dialogue: &Dialogue, request: &SetupRequest) -> Result<SetupAnswers> {
    let Dialogue { saved, given, .. } = dialogue;
    let mut settings = dialogue.settings.clone();
    for flag in [Flag::NotifyUrlFile, Flag::HeartbeatUrlFile] {
        let is_removed = flag == Flag::NotifyUrlFile && dialogue.removes_webhook;
        if let (None, Some(path)) = (settings.get(flag), saved.get(flag))
            && !is_removed
        {
            settings.set(flag, path);
        }
    }
    let included = split_list(settings.get(Flag::Include).unwrap_or_default());
    let mut answers = SetupAnswers {
        included: included.map(PathBuf::from).collect(),
        verifies: encryption::can_decrypt(dialogue),
        drills: matches!(dialogue.drills, Drills::Here { .. }),
        needs_drill: matches!(dialogue.drills, Drills::Here { is_required: true, .. }),
        is_dry_run: dialogue.is_dry_run,
        is_verbose: dialogue.report.is_verbose,
        policy_request: serde_json::json!(policy::request(dialogue)?).to_string(),
        ..SetupAnswers::default()
    };
    // Whoever applies the manifest changes the policy only with the values that it has.
    for flag in SETTINGS {
        let off = given.get(flag).or(saved.get(flag)).filter(|it| settings::turns_off(flag, it));
        if let (None, Some(off)) = (settings.get(flag), off) {
            settings.set(flag, off);
        }
    }
    for (flag, key) in SECRET_FILES {
        let is_in_pod = |path: &str| {
            given.get(flag).is_none() && (path == in_pod(key) || saved.get(flag) == Some(path))
        };
        match settings.get(flag) {
            Some(path) if is_in_pod(path) => {}
            Some(path) => {
                answers.secrets.insert(key.to_owned(), Some(read_text(Path::new(path))?));
                settings.set(flag, in_pod(key));
            }
            None if saved.get(flag) == Some(&in_pod(key)) => {
                answers.secrets.insert(key.to_owned(), None);
            }
            None => {}
        }
    }
    let wanted =
        settings::flags().into_iter().map(|flag| (variable_of(&flag), settings.get_by_name(&flag)));
    // With keys of its own, the agent has no use for the node's metadata service.
    let metadata = (
        "AWS_EC2_METADATA_DISABLED".to_owned(),
        settings.get(Flag::S3AccessKeyIdFile).map(|_| "true"),
    );
    for (name, value) in wanted.chain([metadata]) {
        if request.variables.get(&name).map(String::as_str) != value {
            answers.variables.insert(name, value.map(str::to_owned));
        }
    }
    Ok(answers)
}
