//! The files with which a member is installed again on a blank host. Each agent stores those of its own host.
//!
//! Anybody who can write to the store can encrypt to its public key. So [`MemberFiles::decode`] checks every name and
//! path, and a person must confirm the text that [`MemberFile::visible_text`] returns.

use std::io::{Read, Write};
use std::path::{Component, Path, PathBuf};

use quorate_advice::text::{is_printable, printable};
use serde::{Deserialize, Serialize};

use super::encryption::Keys;
use super::timeline_name::cluster_of;
use crate::error::{BackupError, Result};

/// The limit of the object, in bytes.
pub const SIZE_MAX: u64 = 4 << 20;
const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// The starts of paths that do not last, or whose files take effect without the unit.
const FORBIDDEN: [&str; 16] = [
    "/boot/",
    "/dev/",
    "/etc/cron",
    "/etc/kubernetes/manifests/",
    "/etc/ld.so",
    "/etc/pam.d/",
    "/etc/profile",
    "/etc/ssh/",
    "/etc/sudoers",
    "/etc/systemd/",
    "/lib/",
    "/proc/",
    "/run/",
    "/sys/",
    "/usr/lib/",
    "/var/spool/",
];
/// RFC 7468 has 64, and MIME 76.
const PEM_LINE_MAX: usize = 76;

/// A member that a systemd unit runs without a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFiles {
    pub name: String,
    pub peer_urls: Vec<String>,
    pub unit: String,
    /// The account that the server runs as.
    pub user: String,
    pub group: String,
    /// What the unit starts.
    pub program: PathBuf,
    /// The unit comes first.
    pub settings: Vec<MemberFile>,
    pub certificates: Vec<MemberFile>,
    /// The directories that the account needs.
    pub directories: Vec<PathBuf>,
    /// The member also uses these, but they are not stored.
    pub left_out: Vec<PathBuf>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFile {
    pub path: PathBuf,
    /// Whether the member's account owns it. Otherwise root does.
    pub is_members: bool,
    pub group: String,
    pub mode: u32,
    pub text: String,
}

/// Omits the text, which may be a private key.
impl std::fmt::Debug for MemberFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberFile").field("path", &self.path).finish_non_exhaustive()
    }
}

/// The name has no backup ID, so every release's catalogue and prune ignore the object.
pub fn member_object(timeline: &str, member_id: &str) -> String {
    format!("{}/member-{member_id}.json.age", cluster_of(timeline))
}

impl MemberFiles {
    pub fn files(&self) -> impl Iterator<Item = &MemberFile> {
        self.settings.iter().chain(&self.certificates)
    }

    /// Fails without a recipient, so the files are never stored as plaintext.
    pub fn encode(&self, keys: &Keys) -> std::io::Result<Vec<u8>> {
        let mut output = keys.encrypt(Vec::new())?;
        output.write_all(&serde_json::to_vec(self)?)?;
        output.finish()
    }

    pub fn decode(object: &str, bytes: &[u8], keys: &Keys) -> Result<Self> {
        let damaged = |reason: String| {
            BackupError::damaged(format!("{object} is invalid: {}", printable(reason.as_bytes())))
        };
        let input = keys.decrypt(bytes, object)?.take(SIZE_MAX);
        let member: Self =
            serde_json::from_reader(input).map_err(|error| damaged(error.to_string()))?;
        member.check().map_err(damaged)?;
        Ok(member)
    }

    /// The error says what must not be installed.
    pub fn check(&self) -> Result<(), String> {
        let mut names = vec![&self.unit, &self.user, &self.group];
        names.extend(self.files().map(|file| &file.group));
        if let Some(name) = names.into_iter().find(|name| !is_plain_name(name)) {
            return Err(format!("it has the name {name}"));
        }
        if !self.name.chars().all(is_printable) {
            return Err(format!("it has the name {}", self.name));
        }
        let has_unit = self.settings.first().is_some_and(|file| is_of_unit(&file.path, &self.unit));
        if !has_unit || !self.unit.ends_with(".service") {
            return Err("it has no unit".to_owned());
        }
        let mut paths = self.files().map(|file| &file.path).chain(&self.directories);
        match paths.find(|path| !is_installable(path, &self.unit)) {
            Some(path) => Err(format!("it has the path {}", path.display())),
            None => Ok(()),
        }
    }
}

impl MemberFile {
    /// The lines that a person must see: all but blank ones, and the PEM blocks of files that are neither units nor scripts.
    pub fn visible_text(&self) -> Vec<&str> {
        let lines = Vec::from_iter(self.text.lines().filter(|line| !line.trim().is_empty()));
        // A line such as `/sbin/reboot` is valid base64.
        if is_in_unit_directory(&self.path) || self.text.starts_with("#!") {
            return lines;
        }
        let mut visible = Vec::new();
        let mut rest = &lines[..];
        while let [line, after @ ..] = rest {
            let n_body = after.iter().take_while(|line| is_base64(line)).count();
            let has_end = after.get(n_body).is_some_and(|line| is_boundary(line, "-----END "));
            if is_boundary(line, "-----BEGIN ") && has_end {
                rest = &after[n_body + 1..];
            } else {
                visible.push(*line);
                rest = after;
            }
        }
        visible
    }
}

fn is_base64(line: &str) -> bool {
    let digits = line.trim_end().trim_end_matches('=');
    let is_digit = |letter: char| letter.is_ascii_alphanumeric() || "+/".contains(letter);
    line.len() <= PEM_LINE_MAX && digits.chars().all(is_digit)
}

fn is_boundary(line: &str, start: &str) -> bool {
    let label = line.trim_end().strip_prefix(start).and_then(|rest| rest.strip_suffix("-----"));
    label.is_some_and(|label| label.chars().all(|it| it.is_ascii_alphanumeric() || it == ' '))
}

/// It cannot be taken for an option or a path.
fn is_plain_name(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphanumeric() || it == '_')
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_-.@:".contains(it))
}

pub fn is_in_unit_directory(path: &Path) -> bool {
    UNIT_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

/// Whether this is the unit's file, its template, or a file among their drop-ins.
fn is_of_unit(path: &Path, unit: &str) -> bool {
    let template = unit.split_once('@').map(|(prefix, _)| format!("{prefix}@.service"));
    let is_named = |name: &str| {
        UNIT_DIRECTORIES.map(Path::new).iter().any(|directory| {
            path == directory.join(name)
                || path.parent() == Some(&directory.join(format!("{name}.d")))
        })
    };
    is_named(unit) || template.as_deref().is_some_and(is_named)
}

pub fn is_installable(path: &Path, unit: &str) -> bool {
    let Some(text) = path.to_str() else { return false };
    // Hidden names include `..`, and the files that a login reads.
    let is_plain = |part: Component<'_>| !part.as_os_str().as_encoded_bytes().starts_with(b".");
    let is_normal = PathBuf::from_iter(path.components()).as_os_str() == path.as_os_str();
    if !path.is_absolute()
        || !is_normal
        || !path.components().all(is_plain)
        || !text.chars().all(is_printable)
    {
        return false;
    }
    if is_in_unit_directory(path) {
        return is_of_unit(path, unit);
    }
    !FORBIDDEN.iter().any(|start| text.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::backup_id::{ObjectKind, object_kind};

    fn file(path: &str, text: &str) -> MemberFile {
        MemberFile {
            path: path.into(),
            is_members: false,
            group: "root".into(),
            mode: 0o644,
            text: text.into(),
        }
    }

    fn member() -> MemberFiles {
        MemberFiles {
            name: "cp1".into(),
            peer_urls: vec!["https://10.0.0.1:2380".into()],
            unit: "etcd.service".into(),
            user: "etcd".into(),
            group: "etcd".into(),
            program: "/usr/bin/etcd".into(),
            settings: vec![file("/lib/systemd/system/etcd.service", "[Service]\n")],
            certificates: Vec::new(),
            directories: vec!["/var/lib/etcd".into()],
            left_out: Vec::new(),
        }
    }

    #[test]
    fn only_the_members_own_paths_and_plain_names_are_accepted() {
        let with =
            |path: &str| MemberFiles { certificates: vec![file(path, "")], ..member() }.check();
        for path in
            ["/etc/etcd.env", "/opt/pki/ca.pem", "/etc/systemd/system/etcd.service.d/a.conf"]
        {
            assert_eq!(with(path), Ok(()));
        }
        for path in [
            "etc/etcd.env",
            "/etc/etcd/../cron.d/job",
            "/etc//cron.d/job",
            "/etc/./cron.d/job",
            "/etc/cron.d/job",
            "/root/.ssh/authorized_keys",
            "/etc/systemd/system/other.service",
            "/etc/systemd/system/service.d/all.conf",
            "/etc/etcd\x1b[2J",
        ] {
            assert!(with(path).is_err(), "{path}");
        }
        assert!(MemberFiles { user: "--uid=0".into(), ..member() }.check().is_err());
        assert!(MemberFiles { name: "cp1\x1b[8m".into(), ..member() }.check().is_err());
        assert!(MemberFiles { settings: Vec::new(), ..member() }.check().is_err());
    }

    #[test]
    fn only_pem_blocks_are_hidden() {
        let key = "-----BEGIN EC PRIVATE KEY-----\nAb+/\nAb==\n-----END EC PRIVATE KEY-----\n";
        assert!(file("/pki/key", key).visible_text().is_empty());
        assert_eq!(file("/pki/key", &format!("a b\n{key}\nc\n")).visible_text(), ["a b", "c"]);
        assert_eq!(file("/pki/key", &key.replace("Ab+/", "A=b c")).visible_text().len(), 4);
        assert_eq!(file("/etc/systemd/system/etcd.service", key).visible_text().len(), 4);
        assert_eq!(file("/opt/start", &format!("#!/bin/sh\n{key}")).visible_text().len(), 5);
    }

    #[test]
    fn the_object_is_encrypted_and_is_no_part_of_a_backup() {
        assert!(member().encode(&Keys::default()).is_err());
        assert_eq!(object_kind(&member_object("ab.2", "1f")), ObjectKind::Foreign);
    }
}
