//! Finds the members that can be installed on blank hosts, from the files that their agents have stored.

use std::path::Path;

use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::manifest::{Manifest, MemberFacts};
use quorate_backup::format::member_files::{MemberFiles, SIZE_MAX, member_object};
use quorate_control::ssh::Destination;
use quorate_control::state::detect_members;
use quorate_host::installation::{Installation, host_root};
use quorate_net::{host_of, is_local, is_loopback};
use quorate_observe::member_address::{Address, ListedBy};

use super::survey::best_backup;
use crate::error::{RecoveryError, Result};
use crate::host::{lacks_certificates, may_be_unconfigured};
use crate::operator::Operator;
use crate::options::Options;

const NOT_STORED: &str = "The backups have no unit or settings for `recover` to install. They have those only with \
    encryption, and not for a container, a static pod, k3s or RKE2.";

/// The members of the best backup. This host's comes first, and has files.
pub struct Rebuild {
    pub backup: Manifest,
    members: Vec<(MemberFacts, Option<Vec<u8>>)>,
}

pub enum Found {
    Rebuild(Box<Rebuild>),
    /// This host is blank, and the sentence says why the operator has to install its member.
    NotInstallable(String),
    Nothing,
}

/// False if this host has a member that can be recovered as it is. It does not read the store.
pub fn may_be_needed() -> bool {
    rustix::process::geteuid().is_root()
        && host_root() == Path::new("/")
        && detect_members().installations.iter().all(is_unfit)
}

fn is_unfit(member: &Installation) -> bool {
    lacks_certificates(member) || may_be_unconfigured(member)
}

pub async fn find(options: &Options, operator: &dyn Operator) -> Result<Found> {
    let Some(store) = operator.open_store(options.typed_store(), true).await? else {
        return Ok(Found::Nothing);
    };
    let catalogue = Catalogue::read(store.as_ref()).await?;
    let Some((backup, _)) = best_backup(&catalogue, options.cluster_id.as_deref(), &[]) else {
        return Ok(Found::Nothing);
    };
    let mut members = Vec::new();
    for member in &backup.members {
        let object = member_object(&backup.cluster_id, &member.member_id().to_string());
        let mut bytes = None;
        if store.stat(&object).await?.is_some() {
            bytes = Some(store.get_bytes(&object, SIZE_MAX).await?.to_vec());
        }
        members.push((member.clone(), bytes));
    }
    let installed = detect_members().installations;
    let explain = |reason: String| {
        Ok(if installed.is_empty() { Found::NotInstallable(reason) } else { Found::Nothing })
    };
    if members.iter().all(|(_, bytes)| bytes.is_none()) {
        return explain(NOT_STORED.to_owned());
    }
    let is_here = |index: &usize| {
        let is_own = |url: &String| is_local(url) && (members.len() == 1 || !is_loopback(url));
        members[*index].0.peer_urls.iter().any(is_own)
    };
    let here = Vec::from_iter((0..members.len()).filter(is_here));
    let [index] = here[..] else {
        let urls = backup.members.iter().filter_map(|member| member.peer_urls.first());
        return explain(format!(
            "The backups have the members' units, settings and certificates, which are for the addresses {}. \
             `recover` installs them on a host that has one of those.",
            Vec::from_iter(urls.map(|url| host_of(url))).join(", ")
        ));
    };
    members[..=index].rotate_right(1);
    let (own, bytes) = &members[0];
    if bytes.is_none() {
        return explain(format!(
            "The backups have the units of other members, but not of {}. Run this command on another member's host.",
            own.name
        ));
    }
    let is_ready = |found: &Installation| {
        found.peer_urls.iter().any(|url| own.peer_urls.contains(url)) && !is_unfit(found)
    };
    if installed.iter().any(is_ready) {
        return Ok(Found::Nothing);
    }
    Ok(Found::Rebuild(Box::new(Rebuild { backup: backup.clone(), members })))
}

impl Rebuild {
    /// The name and the checked files of each member. Only a missing or wrong key gives [`RecoveryError::Refused`].
    pub fn decrypt(&self, keys: &Keys) -> Vec<(String, Result<MemberFiles>)> {
        let decode = |member: &MemberFacts, bytes: Option<&[u8]>| {
            let bytes =
                bytes.ok_or_else(|| RecoveryError::damaged("no agent has stored its files"))?;
            let object = member_object(&self.backup.cluster_id, &member.member_id().to_string());
            let files = MemberFiles::decode(&object, bytes, keys)?;
            if !files.peer_urls.iter().any(|url| member.peer_urls.contains(url)) {
                return Err(RecoveryError::damaged(format!("{object} is for another address")));
            }
            Ok(files)
        };
        let members = self.members.iter();
        members
            .map(|(member, bytes)| (member.name.clone(), decode(member, bytes.as_deref())))
            .collect()
    }
}

/// It is taken from the encrypted files. A manifest could be changed to send their keys to another host.
pub fn address(files: &MemberFiles) -> Address {
    Address {
        name: files.name.clone(),
        peer_urls: files.peer_urls.clone(),
        client_urls: Vec::new(),
        listed_by: ListedBy::Backup,
    }
}

/// The entry of `--ssh` that names the member's host, or else its default.
pub fn destination(files: &MemberFiles, options: &Options) -> Option<Destination> {
    let address = address(files);
    let is_its =
        |named: &&Destination| [address.host(), files.name.as_str()].contains(&named.host());
    options.hosts.ssh.iter().find(is_its).cloned().or_else(|| address.login_host().parse().ok())
}
