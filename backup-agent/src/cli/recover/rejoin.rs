//! `rejoin`: adds this host's member to a running cluster.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use quorate_advice::Call;
use quorate_advice::text::short_id;
use quorate_context::{Context, Output, Ui};
use quorate_input::split_list;
use quorate_recovery::error::Result;
use quorate_recovery::list;
use quorate_recovery::rejoin::{Findings, Next, Options, Prepared, Rejoin, prepare};
use quorate_recovery::{Operator, id_at, section};
use serde::{Deserialize, Serialize};

use super::backups::AfterRejoin;
use super::screen::{next_text, plan_text, say, warnings};
use super::terminal::Terminal;
use crate::cli::ssh::{Logins, SshFlags};

#[derive(Args, Debug)]
pub struct RejoinCommand {
    /// Names or IDs of failed members to remove, comma-separated [default: the member with this host's name or peer URL; without --yes,
    /// also a single member that does not respond]
    #[arg(long, value_delimiter = ',', value_name = "MEMBER")]
    replace: Vec<String>,
    /// The member to rejoin, if this host has several
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Seconds to wait for the member to start and to catch up
    #[arg(long, default_value_t = 1800)]
    #[arg(value_parser = quorate_backup::policy::parse_seconds::<0>)]
    wait: u64,
    /// Show the plan and exit
    #[arg(long)]
    dry_run: bool,
    /// Show every edit, step and check
    #[arg(long, short)]
    verbose: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
    /// Join even if this host's data has a higher revision than the cluster. That data is moved aside
    #[arg(long)]
    without_later_writes: bool,
    /// Abandon an unfinished rejoin: remove the learner, and bring back this host's old data and settings
    #[arg(long, conflicts_with = "dry_run")]
    undo: bool,
    #[command(flatten)]
    ssh: SshFlags,
    /// Set by `recover`, which schedules this host's backups next
    #[arg(long, hide = true)]
    setup_follows: bool,
    /// Set by `recover`, whose survey has shown that this member's cluster is obsolete
    #[arg(long, hide = true)]
    leaves_cluster: bool,
    /// Set by `recover`, so that its dry run and the rejoin name the same directory
    #[arg(long, hide = true)]
    id: Option<Timestamp>,
}

/// The JSON document, which `recover` reads from other hosts.
#[derive(Default, Serialize, Deserialize)]
pub struct Rejoined {
    pub found: Vec<String>,
    pub lost: Vec<String>,
    pub warnings: Vec<String>,
    pub changes: Vec<String>,
    /// Whether some of `edits` must be made by hand.
    pub needs_edits: bool,
    pub edits: Vec<String>,
    pub steps: Vec<String>,
    /// `None` after a dry run or an undo.
    pub n_voters: Option<usize>,
    pub afterwards: Vec<String>,
}

/// Asks for what the plan lacks.
async fn plan(options: &mut Options, terminal: &Terminal) -> Result<Prepared> {
    let ui = &terminal.ui;
    loop {
        match Box::pin(prepare(options, terminal)).await? {
            Next::Plan(prepared) => return Ok(*prepared),
            Next::AskCredentials(refusal) | Next::AskEndpoints(refusal)
                if !terminal.is_present() =>
            {
                return Err(refusal);
            }
            Next::AskCredentials(refusal) => {
                say(ui, &refusal.to_string());
                terminal.ask_for_credentials().ok_or(refusal)?;
            }
            Next::AskEndpoints(refusal) => {
                say(ui, &refusal.to_string());
                let recover = Call::new(["recover"]).line(&options.place);
                say(
                    ui,
                    &format!("If no member is healthy, leave this empty, and run `{recover}`."),
                );
                let prompt = "Client URL of a healthy member of the cluster to join";
                let answer = ui.ask_or_leave(prompt, None).ok_or(refusal)?;
                options.endpoints = split_list(&answer).map(str::to_owned).collect();
            }
        }
    }
}

/// The next step for a member that is a voter already. It must not cost the quorum, or the only copy of the data.
fn instead_of_rejoining(findings: &Findings) -> String {
    let doubtful = Vec::from_iter(findings.doubtful_voters.iter().map(String::as_str));
    if !doubtful.is_empty() {
        let verb = if doubtful.len() == 1 { "was" } else { "were" };
        return format!(
            "Keep it running, because {} {verb} not seen to serve. To replace a member, run this command on its own host, or \
             on its replacement.",
            list(&doubtful)
        );
    }
    if findings.n_voters >= 3 {
        "To replace its data, stop it first.".to_owned()
    } else {
        "To add another member on this host, name it with --member.".to_owned()
    }
}

/// A rejoin, by its own command or as the wizard's answer. With `logins`, another host may lend its backup settings.
pub async fn run_rejoin(
    mut options: Options,
    logins: Option<Logins>,
    terminal: &Terminal,
) -> Result<()> {
    let ui = &terminal.ui;
    let prepared = plan(&mut options, terminal).await?;
    let Options { ref place, dry_run, undo, wait, is_verbose, setup_follows, .. } = options;
    let findings = &prepared.findings;
    let found = [findings.found.clone(), warnings(&findings.warnings)].concat();
    let mut printed = Rejoined { found, lost: findings.lost.clone(), ..Rejoined::default() };
    match &prepared.rejoin {
        None => {
            let next = instead_of_rejoining(findings);
            ui.note(format!("Nothing to do: this host's member is a voter already. {next}"));
            printed.n_voters = Some(findings.n_voters);
        }
        Some((rejoin, access)) if undo => {
            ui.note("This abandons the rejoin.");
            terminal.confirm(&rejoin.cluster_id().to_string())?;
            Box::pin(rejoin.undo(access, wait, place)).await?;
        }
        Some((rejoin, access)) => {
            printed.edits = rejoin.edits()?;
            printed.steps = rejoin.steps(access);
            printed.warnings.clone_from(&findings.warnings);
            printed.changes = rejoin.changes()?;
            let mut backups = None;
            if !setup_follows {
                backups = Box::pin(AfterRejoin::plan(rejoin, logins, terminal)).await;
            }
            printed.changes.extend(backups.as_ref().map(AfterRejoin::describe));
            printed.needs_edits = rejoin.needs_edits()?;
            let text = printed.text(ui, rejoin, is_verbose);
            match ui.format() {
                Output::Table => ui.write(text),
                Output::Json if !terminal.is_present() || dry_run => {}
                Output::Json => ui.write_stderr(text),
            }
            if !dry_run {
                terminal.confirm(&rejoin.cluster_id().to_string())?;
                printed.n_voters = Some(Box::pin(rejoin.run(access, wait, is_verbose)).await?);
                let steps = match backups {
                    Some(backups) => Box::pin(backups.run(rejoin, terminal, place)).await?,
                    None => None,
                };
                let is_handled = setup_follows || steps.is_some();
                printed.afterwards = steps.unwrap_or_default();
                printed.afterwards.extend(rejoin.afterwards(access, place, is_handled).await?);
            }
        }
    }
    match (ui.format(), printed.n_voters) {
        (Output::Json, _) => ui.json(&printed),
        (Output::Table, None) => {}
        (Output::Table, Some(n_voters)) => {
            let hint = if n_voters == 2 { " Add a third to tolerate a failure." } else { "" };
            ui.print(format!("This host is one of {n_voters} voting members.{hint}"));
            ui.write(next_text(ui, &printed.afterwards));
        }
    }
    Ok(())
}

impl Rejoined {
    fn text(&self, ui: &Ui, rejoin: &Rejoin, is_verbose: bool) -> String {
        let mut text = String::new();
        if is_verbose {
            text += &section("Found", &self.found);
            text += &section("Edits", &self.edits);
            text += &section("Steps", &self.steps);
        }
        let id = short_id(&rejoin.cluster_id());
        let verdict =
            format!("{} can join cluster {id} at {}.", rejoin.member.name(), rejoin.endpoint);
        let rows = [("Set aside", &self.lost[..]), ("Changes", &self.changes)];
        text + &plan_text(ui, &verdict, &rows, &warnings(&self.warnings))
    }
}

impl RejoinCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let endpoints = context.connection.members_to_join().await;
        let named = self.replace.iter().flat_map(|list| split_list(list)).map(str::to_owned);
        let options = Options {
            endpoints: endpoints.map_err(crate::cli::cluster::convert)?,
            // `None` lets the plan propose an unresponsive member for removal. `--yes` rules that out, because only an
            // operator who reads the plan can tell a failed member from one that is cut off.
            replace: (self.yes || !self.replace.is_empty()).then(|| named.collect()),
            member: self.member.clone(),
            without_later_writes: self.without_later_writes,
            leaves_cluster: self.leaves_cluster,
            id: self.id.map(id_at),
            setup_follows: self.setup_follows,
            wait: Duration::from_secs(self.wait),
            is_verbose: self.verbose,
            dry_run: self.dry_run,
            undo: self.undo,
            place: context.place.clone(),
        };
        let terminal = &Terminal::new(context, None, self.yes);
        let logins = self.ssh.logins(&context.ui, terminal.is_present())?;
        Box::pin(run_rejoin(options, logins, terminal)).await
    }
}
