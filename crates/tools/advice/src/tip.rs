//! The sentences of hints that differ between a shell on a host and a release of the chart.

use crate::flags::Scratch;
use crate::place::{Management, Place};
use crate::step::{Call, Step, Wizard};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tip {
    RegainQuorum,
    NameSurvivors,
    FindSurvivor,
    InstallMember,
    RunWhereDataIs,
    PassStore,
    StoreIsNeeded,
    OtherSource,
    DamagedSurvivor,
    PassCredentials,
    PassCertificate,
    ReplaceCertificate,
    FreeSpace,
    /// The disk of a command's temporary files is full.
    MoveSpool,
    StopOtherRun,
}

impl Tip {
    pub(crate) fn render(self, place: &Place) -> String {
        match self {
            Self::RegainQuorum => format!("{} {}.", self.on_host(), recovery(place)),
            _ if place.is_exec() => self.for_chart().to_owned(),
            Self::MoveSpool => match place.flags.scratch {
                Scratch::SpoolDir => self.on_host().to_owned(),
                Scratch::WorkDir => Self::FreeSpace.on_host().to_owned(),
                Scratch::Fixed => "Free space there, or write to another disk.".to_owned(),
            },
            _ => self.on_host().to_owned(),
        }
    }

    fn on_host(self) -> &'static str {
        match self {
            Self::RegainQuorum => "Start a majority of the members. If they are permanently lost,",
            Self::NameSurvivors => {
                "Name the hosts of other survivors with --ssh, or pass --store, or --from-file FILE."
            }
            Self::FindSurvivor => {
                "Run this command on a host whose member still has its data. If there is none, pass a store that has backups with --store, or a snapshot with --from-file."
            }
            Self::InstallMember => {
                "Install the member without starting it, and run this command again."
            }
            Self::RunWhereDataIs => {
                "Run this command on a host of the cluster that is up, because it may have newer data. If none has, install the member here without starting it."
            }
            Self::PassStore => "Pass --store.",
            Self::StoreIsNeeded => "Pass --store, and omit --no-store.",
            Self::OtherSource => "Name another survivor, or pass --store or --from-file.",
            Self::DamagedSurvivor => {
                "This data directory is damaged. Pass another survivor's with \
                 --from-data-dir, or use the newest backup: --store and --from-backup latest."
            }
            Self::PassCredentials => {
                "Pass --user and --password-file for a user with the root role, \
                 or a certificate for root with --cert and --key."
            }
            Self::PassCertificate => {
                "Pass a client's TLS files on this host with --cacert, --cert and --key. \
                 Without these flags, they are detected from the member's settings."
            }
            Self::ReplaceCertificate => {
                "Replace the certificate with one that the cluster's CA has \
                 issued for that host. If this command has picked the wrong client certificate or CA, pass \
                 --cacert, --cert and --key."
            }
            Self::FreeSpace => {
                "Free space there, but keep the old data. On this host, --work-dir \
                 moves the temporary files to another disk."
            }
            Self::MoveSpool => {
                "Free space there, or use a directory on another disk with --spool-dir. For the \
                 service, pass it to setup."
            }
            Self::StopOtherRun => "Wait for it to finish or stop it, then run this command again.",
        }
    }

    /// A rolling update does not proceed while the pods are unready, so a change of a value also needs the pods deleted.
    fn for_chart(self) -> &'static str {
        match self {
            Self::RegainQuorum | Self::InstallMember | Self::RunWhereDataIs => self.on_host(),
            Self::PassStore | Self::OtherSource | Self::NameSurvivors | Self::FindSurvivor => {
                "Pass a snapshot with --from-file. Or set backup.store with `helm upgrade`, \
                 delete the release's pods (not their volumes), and run this command again."
            }
            Self::StoreIsNeeded => "Omit --no-store.",
            Self::DamagedSurvivor => {
                "Roll back with --undo, and run this command again for a new plan."
            }
            Self::PassCredentials => {
                "Put the data's root password into a Secret, under the key `password`. \
                 Set auth.enabled and auth.existingSecret with `helm upgrade`, delete the release's pods (not \
                 their volumes), and run this command again."
            }
            Self::PassCertificate | Self::ReplaceCertificate => {
                "Correct the TLS Secret, or change tls.renew with `helm upgrade`. Then \
                 delete the release's pods (not their volumes), and run this command again."
            }
            Self::FreeSpace | Self::MoveSpool => {
                "Enlarge the pod's volume claim, and run this command again."
            }
            Self::StopOtherRun => {
                "Wait for it to finish or delete its pod, then run this command again."
            }
        }
    }
}

/// Ends a sentence about a permanent loss of quorum.
fn recovery(place: &Place) -> String {
    match place.workload().map(|workload| workload.management) {
        Some(Management::Chart) => {
            let recover = Step::Recover(Wizard::default()).line(place).unwrap_or_default();
            format!("run `{recover}`. After `kubectl scale`, scale back up instead")
        }
        Some(Management::Other) => {
            "restore a survivor's data, or else a backup, into new volumes".to_owned()
        }
        Some(Management::StaticPods) | None => {
            format!("run `{}`", Call::new(["recover"]).line(place))
        }
    }
}
