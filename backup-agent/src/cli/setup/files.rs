//! Turns the settings into the service's files.
//!
//! The service runs as an unprivileged account, and a member's keys are readable only by root. So systemd reads the TLS files and
//! passes them on as credentials. It does that only at startup, so a path unit restarts the service after a renewal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use quorate_advice::{Flag, HEARTBEAT_URL_VARIABLE, variable_of};
use quorate_backup::backup::local_member::{LocalMember, saved_file};
use quorate_backup::error::Result;
use quorate_backup::system::secret::{is_blank, read_text};
use quorate_host::installation::syntax::{set_environment_variable, unit_word};
use quorate_host::installation::{ServiceSettings, host_root, read_service};

use super::changes::Changes;
use super::dialogue::Dialogue;
use super::file_reader::{self, READER_UNIT};
use super::loaded_files::LoadedFile;
use super::sandbox::{self, Access};
use super::settings::{self, Settings};
use super::systemd::{ACCOUNT, RENEWAL_UNIT};
use super::{environment, old_systemd, program};
use crate::cli::flags::StoreFlags;
use crate::cli::service::{
    AWS_ADDRESS, CREDENTIALS_DIR, FILE_CREDENTIAL, OLD_CREDENTIALS_DIR, SETTINGS_FILE, UNIT,
    UNIT_TEXT, on_host,
};

const HEADER: &str =
    "# Written by `quorate backup setup`, which replaces this file when it runs again.\n";

/// Flags whose files systemd loads from their original place, with the names of the credentials.
const TLS_FILES: [(Flag, &str); 3] =
    [(Flag::Cacert, "tls-ca"), (Flag::Cert, "tls-cert"), (Flag::Key, "tls-key")];
pub(super) const NOTIFY_URL_FILE: &str = "/etc/quorate/notify-url";
/// Flags whose files are copied to where the packaged unit looks for them.
const SECRET_FILES: [(Flag, &str); 6] = [
    (Flag::S3AccessKeyIdFile, "/etc/quorate/s3-access-key-id"),
    (Flag::S3SecretAccessKeyFile, "/etc/quorate/s3-secret-access-key"),
    (Flag::PasswordFile, "/etc/quorate/root.password"),
    (Flag::IdentityFile, "/etc/quorate/age.key"),
    (Flag::NotifyUrlFile, NOTIFY_URL_FILE),
    (Flag::HeartbeatUrlFile, "/etc/quorate/heartbeat-url"),
];

/// `None` removes a variable.
type Variables = BTreeMap<String, Option<String>>;
/// The paths of the files that systemd loads, by the name of the credential.
type Credentials = Vec<(String, String)>;

/// Plans the changes to the settings file, the secrets and the systemd units. Other lines of the settings file are kept.
pub(super) fn plan(
    dialogue: &mut Dialogue,
    service: &ServiceSettings,
    access: &Access,
) -> Result<()> {
    let Dialogue { settings, report, member, removes_webhook, .. } = dialogue;
    let (changes, is_old) = (&mut report.changes, old_systemd::is_installed());
    let mut variables = variables(settings);
    let tls = TLS_FILES
        .iter()
        .filter_map(|(flag, name)| Some(((*name).to_owned(), host_path(settings.get(*flag)?))));
    let (private, public) = pass_private_files(&mut variables, settings, is_old)?;
    let file = on_host(SETTINGS_FILE);
    let text = if file.exists() { read_text(&file)? } else { settings::TEMPLATE.to_owned() };
    variables.retain(|name, value| {
        service.environment.get(name).filter(|old| !old.is_empty()) != value.as_ref()
    });
    let edited = variables.iter().fold(text.clone(), |text, (name, value)| {
        set_environment_variable(&text, name, value.as_deref())
    });
    changes.write_generated_from(file, &text, edited)?;
    let loaded = tls.chain(private).map(|(name, path)| LoadedFile::plan(name, path, changes));
    let loaded = loaded.collect::<Result<Vec<_>>>()?;
    let needed = loaded.iter().filter_map(LoadedFile::needed).chain(public);
    report.needed_files = BTreeSet::from_iter(needed).into_iter().collect();
    plan_secrets(changes, settings)?;
    if *removes_webhook {
        changes.remove_secret(on_host(NOTIFY_URL_FILE))?;
    }
    plan_units(changes, service, &loaded, access)?;
    save_member(changes, member.as_ref())
}

fn plan_secrets(changes: &mut Changes, settings: &Settings) -> Result<()> {
    let uses_s3 = settings.get(Flag::Store).is_some_and(|url| url.to_lowercase().contains("s3://"));
    for (flag, target) in SECRET_FILES {
        if let Some(source) = settings.get(flag) {
            changes.write_secret(on_host(target), read_text(Path::new(source))?)?;
        } else if uses_s3 && Flag::S3_KEY_FILES.contains(&flag) && !is_blank(&on_host(target)) {
            // Remove the old keys. The unit would still load them, and they take precedence over an instance role.
            changes.remove_secret(on_host(target))?;
        }
    }
    Ok(())
}

fn plan_units(
    changes: &mut Changes,
    service: &ServiceSettings,
    loaded: &[LoadedFile],
    access: &Access,
) -> Result<()> {
    let is_old = old_systemd::is_installed();
    let unit_file = |name: &str| on_host("/etc/systemd/system").join(name);
    let has_no_unit = matches!(read_service(&host_root(), UNIT), Ok(None));
    let program = if has_no_unit {
        program::for_new_unit(changes)?
    } else {
        program::of_unit(&service.command)
    };
    let with_program = |text: &str| text.replace(program::PACKAGED, &program);
    if has_no_unit {
        changes.write_generated_from(unit_file(UNIT), UNIT_TEXT, with_program(UNIT_TEXT))?;
    }
    if is_old {
        let file = unit_file(&format!("{UNIT}.d/old-systemd.conf"));
        changes.write(file, with_program(old_systemd::DROP_IN))?;
    }
    if access.has_file_reader {
        for (name, text) in file_reader::units(&program) {
            changes.write(unit_file(&name), format!("{HEADER}{text}"))?;
        }
    }
    changes.write(on_host(sandbox::DROP_IN), drop_in(loaded, access, is_old))?;
    let [path, service] = renewal_units(loaded);
    changes.write(unit_file(&format!("{RENEWAL_UNIT}.path")), path)?;
    changes.write(unit_file(&format!("{RENEWAL_UNIT}.service")), service)
}

/// Plans to save the member's settings for the manifests, because the service may be unable to read them.
fn save_member(changes: &mut Changes, member: Option<&LocalMember>) -> Result<()> {
    // A member that is stopped now may only be undetected, so an earlier copy stays.
    let Some(member) = member else { return Ok(()) };
    let json = serde_json::to_string_pretty(member).expect("settings are plain data");
    changes.write(saved_file(), json + "\n")
}

/// The service's environment. A file with a dedicated credential gets no variable.
fn variables(settings: &Settings) -> Variables {
    let mut variables = Variables::from_iter(
        environment::variables().map(|(name, value)| (name.to_owned(), value)),
    );
    let urls = [Flag::NotifyUrlFile, Flag::HeartbeatUrlFile].map(Flag::name);
    for flag in settings::flags() {
        let is_credential =
            TLS_FILES.iter().chain(&SECRET_FILES).any(|(own, _)| own.name() == flag);
        let value = settings.get_by_name(&flag);
        // A saved URL stays where it is.
        if value.is_some() || !urls.contains(&flag) {
            let value = if is_credential { None } else { value.map(str::to_owned) };
            variables.insert(variable_of(&flag), value);
        }
    }
    // A flag overrides these, but without it they would bring back the old value.
    for (name, _) in AWS_ADDRESS.into_iter().filter(|(_, flag)| settings.get(*flag).is_none()) {
        variables.insert(name.to_owned(), None);
    }
    if settings.get(Flag::HeartbeatUrlFile).is_some() {
        // It would take precedence over the credential.
        variables.insert(HEARTBEAT_URL_VARIABLE.to_owned(), None);
    }
    variables
}

/// Turns the other files that the service cannot read into credentials, and points the variables to those. Also returns
/// the files that it can read in place.
fn pass_private_files(
    variables: &mut Variables,
    settings: &Settings,
    is_old_systemd: bool,
) -> Result<(Credentials, Vec<PathBuf>)> {
    let dir = if is_old_systemd { OLD_CREDENTIALS_DIR } else { CREDENTIALS_DIR };
    let (mut credentials, mut public) = (Credentials::new(), Vec::new());
    let mut pass = |file: &str| {
        let source = std::path::absolute(file).unwrap_or_default();
        let is_on_host =
            source.is_file() && source.starts_with(host_root()) && !source.starts_with(dir);
        if !is_on_host {
            return file.to_owned();
        }
        if sandbox::can_read(Path::new(file)) {
            public.push(file.into());
            return file.to_owned();
        }
        let name = format!("{FILE_CREDENTIAL}{:03}", credentials.len() + 1);
        credentials.push((name.clone(), host_path(&source.to_string_lossy())));
        format!("{dir}/{name}")
    };
    for name in environment::CA_FILES.into_iter().chain([Flag::S3Cacert.variable().as_str()]) {
        if let Some(Some(file)) = variables.get_mut(name) {
            *file = pass(file);
        }
    }
    // The longest comes first, because one path may start with another.
    let mut files = settings.parse::<StoreFlags>()?.files();
    files.sort_by_key(|file| std::cmp::Reverse(file.as_os_str().len()));
    if let Some(Some(urls)) = variables.get_mut(&Flag::Store.variable()) {
        for file in files.iter().map(|file| file.to_string_lossy()) {
            for option in ["cacert", "-file"] {
                let assignment = format!("{option}={file}");
                if urls.contains(&assignment) {
                    *urls = urls.replace(&assignment, &format!("{option}={}", pass(&file)));
                }
            }
        }
    }
    Ok((credentials, public))
}

/// A path as the host's systemd sees it.
fn host_path(file: &str) -> String {
    let inside = Path::new(file).strip_prefix(host_root()).unwrap_or(Path::new(file));
    Path::new("/").join(inside).to_string_lossy().into_owned()
}

/// For a directive that takes one unquoted path.
fn without_specifiers(path: &str) -> String {
    path.replace('%', "%%")
}

/// The text of the unit's drop-in file.
fn drop_in(loaded: &[LoadedFile], access: &Access, is_old_systemd: bool) -> String {
    let (mut unit, mut service) = (format!("Wants={RENEWAL_UNIT}.path\n"), String::new());
    for LoadedFile { name, path, .. } in loaded {
        _ = writeln!(service, "LoadCredential={name}:{}", without_specifiers(path));
    }
    if access.has_file_reader {
        _ = writeln!(unit, "Wants={READER_UNIT}.socket\nAfter={READER_UNIT}.socket");
    }
    if access.needs_account() {
        _ = writeln!(service, "DynamicUser=no\nUser={ACCOUNT}");
    }
    // systemd 231 renamed the directive.
    let writable = if is_old_systemd { "ReadWriteDirectories" } else { "ReadWritePaths" };
    for directory in access.writable.iter().map(|path| unit_word(&path.to_string_lossy())) {
        _ = writeln!(unit, "RequiresMountsFor={directory}");
        _ = writeln!(service, "{writable}={directory}");
    }
    format!("{HEADER}[Unit]\n{unit}\n[Service]\n{service}")
}

/// The texts of the path unit that watches the credentials, and of the service that then restarts the agent.
fn renewal_units(loaded: &[LoadedFile]) -> [String; 2] {
    let (mut watched, mut copies) = (String::new(), String::new());
    for file in loaded.iter().map(LoadedFile::watched).chain(SECRET_FILES.map(|(_, file)| file)) {
        _ = writeln!(watched, "PathChanged={}", without_specifiers(file));
    }
    for LoadedFile { path, original, .. } in loaded {
        if let Some(original) = original {
            // The copy stays if the original is gone.
            _ = writeln!(copies, "ExecStart=-/bin/cp {} {}", unit_word(original), unit_word(path));
        }
    }
    [
        format!(
            "{HEADER}[Unit]\nDescription=Watch the backup agent's credentials\nPartOf={UNIT}\n\n[Path]\n{watched}"
        ),
        format!(
            "{HEADER}[Unit]\nDescription=Restart the backup agent with renewed credentials\n\n\
             [Service]\nType=oneshot\n# A renewal writes the key and the certificate one after the other.\n\
             ExecStart=/bin/sleep 3\n{copies}ExecStart=/bin/systemctl try-restart --no-block {UNIT}\n"
        ),
    ]
}
