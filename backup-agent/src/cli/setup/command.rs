//! The steps of `setup`, and its flags.

use clap::{ArgMatches, Args, Command, FromArgMatches};
use quorate_advice::{Call, Flag, Place, Step};
use quorate_backup::backup::included;
use quorate_backup::cluster_policy::SETTINGS;
use quorate_backup::error::{BackupError, Result};
use quorate_context::{Context, Output, Ui};
use quorate_host::installation::Server;

use super::dialogue::{Dialogue, ask_yes_or_no};
use super::drills::Drills;
use super::first_backup::FirstBackup;
use super::install::install;
use super::other_hosts::{HostFlags, OtherHosts};
use super::policy_request::Preview;
use super::report::Report;
use super::sandbox::Access;
use super::settings::{Settings, read_service};
use super::{
    aws, cluster, cluster_files, daemon_set, encryption, environment, files, notify, plan, policy,
    store, systemd, v2_keys,
};
use crate::cli::flags::ServiceAccess;
use crate::cli::run::RunSettings;
use crate::cli::service::{has_own_aws_settings, on_host};

#[derive(Args, Debug)]
struct SetupFlags {
    /// Do not prompt. Needs --store on the first run, and --encrypt-to for a new S3 store
    #[arg(long, short)]
    yes: bool,
    /// Run the checks, show the changes, and stop
    #[arg(long)]
    dry_run: bool,
    /// Write the settings and take a backup, but do not start the service
    #[arg(long, conflicts_with = "ssh")]
    no_enable: bool,
    /// Include this host's CAs, certificates and Kubernetes keys in the backups. Needs --encrypt-to
    #[arg(long)]
    include_certificates: bool,
    /// Show every file and setting that changes
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    hosts: HostFlags,
}

#[derive(Debug)]
pub struct SetupCommand {
    flags: SetupFlags,
    /// The settings of `run` that the caller has set. They are parsed once they are merged with the saved ones.
    pub given: Vec<(String, String)>,
}

impl Args for SetupCommand {
    fn augment_args(command: Command) -> Command {
        // What is not given has its saved value, and not the default of `run`.
        RunSettings::augment_args(SetupFlags::augment_args(command)).mut_args(|arg| {
            let has_default = !arg.get_default_values().is_empty();
            arg.required(false)
                .requires(clap::builder::Resettable::Reset)
                .hide_default_value(has_default)
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SetupCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self { flags: SetupFlags::from_arg_matches(matches)?, given: Vec::new() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.flags.update_from_arg_matches(matches)
    }
}

impl SetupCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        ui.survive_closed_stdout();
        let place = &context.place;
        let flags = &self.flags;
        flags.require_terminal(ui)?;
        if let Some(request) = daemon_set::request()? {
            flags.hosts.reject_in_pods()?;
            let saved = daemon_set::saved_settings(&request);
            // Standard output is for the answers.
            let dialogue = self.dialogue(saved, &ui.with_format(Output::Json), context)?;
            return Box::pin(daemon_set::ask(dialogue, &request, flags.include_certificates)).await;
        }
        flags.require_root()?;
        let service = read_service()?;
        environment::adopt_saved(&service)?;
        let mut dialogue = self.dialogue(Settings::of_service(&service)?, ui, context)?;
        dialogue.s3.reads_aws_settings = has_own_aws_settings(&service);
        policy::check_schedules(&dialogue.settings)?;
        let webhook = notify::configure(&mut dialogue)?;
        Box::pin(cluster::configure(&mut dialogue)).await?;
        let store_dirs = Box::pin(store::configure(&mut dialogue)).await?;
        flags.hosts.check_store(&store_dirs)?;
        let store = Box::pin(policy::read(&mut dialogue)).await?;
        encryption::configure(&mut dialogue)?;
        Box::pin(v2_keys::configure(&mut dialogue)).await?;
        cluster_files::configure(&mut dialogue, flags.include_certificates)?;
        notify::ask(&mut dialogue).await?;
        policy::configure(&mut dialogue)?;

        let run = dialogue.settings.run()?;
        included::check_options(&run.backup.include, &run.store.keys()?)?;
        run.backup.heartbeat()?;
        let others =
            Box::pin(OtherHosts::plan(&dialogue, &flags.hosts, &store_dirs, !flags.no_enable))
                .await?;
        let access = Access::plan(&mut dialogue, store_dirs, &run.backup.include)?;
        files::plan(&mut dialogue, &service, &access)?;
        aws::record_profile(&mut dialogue).await?;
        plan::show(&dialogue, &run, notify::describe(&dialogue, webhook.as_ref()))?;
        others.show(&dialogue.report);
        plan::show_changes(&dialogue.report, &access);
        let request = policy::request(&dialogue)?;
        let first = FirstBackup::of(&dialogue, run.options()?.deadline);
        let Dialogue { report, is_interactive, .. } = &mut dialogue;
        if flags.dry_run {
            report.line("Dry run: nothing was changed.");
        } else {
            if *is_interactive {
                confirm(ui, flags.no_enable)?;
            }
            if let Some(webhook) = &webhook {
                notify::test(webhook, report).await?;
            }
            let starts_service = !flags.no_enable && systemd::is_running();
            Box::pin(install(report, &access, first, starts_service, (&store, &request))).await?;
            Box::pin(others.protect(report, place)).await?;
            show_next_steps(report, first.verifies, place);
            others.show_next_steps(report, place);
        }
        report.finish();
        others.require_all(report)
    }

    fn dialogue(&self, saved: Settings, ui: &Ui, context: &Context) -> Result<Dialogue> {
        let (mut settings, mut given) = (saved.clone(), Settings::default());
        // A script that passes an unset variable must not erase a saved setting.
        for (flag, value) in self.given.iter().filter(|(_, value)| !value.is_empty()) {
            settings.set_by_name(flag, value);
            // Another host's settings may be stale, so they ask nothing of the policy. Its keys are compared with the policy's.
            let is_policy =
                SETTINGS.map(Flag::name).contains(flag) && *flag != Flag::EncryptTo.name();
            if !(self.flags.hosts.copied_settings && is_policy) {
                given.set_by_name(flag, value);
            }
        }
        settings.unset_what_is_off();
        let is_interactive = !self.flags.yes && ui.is_interactive();
        Ok(Dialogue {
            settings,
            installed: saved.clone(),
            policy: Preview::default(),
            saved,
            given,
            is_interactive,
            has_copied_settings: self.flags.hosts.copied_settings,
            resumes_encryption: self.flags.hosts.resume_encryption,
            is_dry_run: self.flags.dry_run,
            member: None,
            server: Server::Unknown,
            drills: Drills::default(),
            has_v2_keys: false,
            s3: ServiceAccess::default(),
            removes_webhook: self.flags.hosts.remove_webhook,
            report: Report::new(ui, self.flags.verbose),
            place: context.place.clone(),
            connection: context.connection.clone(),
            scratch: super::scratch::open(is_interactive)?,
        })
    }
}

fn show_next_steps(report: &Report, can_decrypt: bool, place: &Place) {
    report.line(match report.is_service_started {
        true => {
            let status = Call::new(["backup", "status"]).as_root();
            format!("\nBackups are scheduled. To check them: {}", status.line(place))
        }
        false => {
            let start = Step::EnableUnit(crate::cli::service::UNIT.to_owned())
                .line(place)
                .unwrap_or_default();
            format!("\nBackups are not scheduled until you run:\n  {start}")
        }
    });
    if !can_decrypt {
        let verify =
            Call::new(["backup", "verify", "latest"]).with_value(Flag::IdentityFile, "FILE");
        report.line(format!("To test your private key: {}", verify.as_root().line(place)));
    }
}

impl SetupFlags {
    fn require_terminal(&self, ui: &Ui) -> Result<()> {
        if !self.dry_run && !self.yes && !ui.is_interactive() {
            return Err(BackupError::configuration(
                "setup cannot ask its questions, because there is no terminal",
                "Pass --store URL and --yes.",
            ));
        }
        Ok(())
    }

    fn require_root(&self) -> Result<()> {
        if self.dry_run {
            return Ok(());
        }
        let etc = on_host("/etc");
        rustix::fs::access(&etc, rustix::fs::Access::WRITE_OK).map_err(|error| {
            let what = format!("cannot write to {}: {error}", etc.display());
            BackupError::refused(what, "Run setup with sudo.")
        })
    }
}

fn confirm(ui: &Ui, no_enable: bool) -> Result<()> {
    let rest =
        if no_enable { " and take a backup" } else { ", take a backup and start the service" };
    ask_yes_or_no(ui, &format!("Save the settings{rest}?"), None)?
        .then_some(())
        .ok_or(BackupError::Cancelled)
}
