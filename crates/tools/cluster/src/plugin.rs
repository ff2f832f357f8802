//! Adapts advice for a user of `kubectl quorate`, who has no shell on a member's host.

use std::sync::LazyLock;

use crate::findings::{Finding, Remedy, Report, Severity};
use crate::model::{ClusterSnapshot, MemberState};
use crate::plan::{Operation, Plan, shell_word};

/// How the user reaches the cluster.
#[derive(Debug)]
pub struct Plugin {
    /// `kubectl quorate FLAGS KIND/NAME`, quoted for a shell.
    pub command: String,
    /// Whether Quorate's Helm chart runs the cluster. Its members rejoin automatically, and the plugin can recover them.
    pub is_chart: bool,
}

/// The `quoratectl` commands that work on a data directory. They must run on its host, so they are not rewritten.
const OFFLINE: [&str; 3] = ["defrag --data-dir", "snapshot export", "snapshot restore"];

impl Plugin {
    /// `None` unless the plugin started this process.
    pub fn current() -> Option<&'static Self> {
        static CURRENT: LazyLock<Option<Plugin>> = LazyLock::new(|| {
            let command = std::env::var("QUORATE_KUBECTL_COMMAND").ok()?;
            Some(Plugin { command, is_chart: std::env::var_os("QUORATE_KUBECTL_CHART").is_some() })
        });
        CURRENT.as_ref()
    }

    /// Rewrites the commands that `text` has in backticks.
    pub fn adapt(&self, text: &mut String) {
        let parts = text.split('`').enumerate().map(|(at, part)| {
            let is_in_backticks = at % 2 == 1;
            let words = part.strip_prefix("quoratectl ").filter(|_| is_in_backticks);
            match words.filter(|words| !OFFLINE.iter().any(|start| words.starts_with(start))) {
                Some(words) => format!("{} {words}", self.command),
                None => part.to_owned(),
            }
        });
        *text = Vec::from_iter(parts).join("`");
    }

    /// What to do after a permanent loss of quorum. `None` for static pods, which are recovered on
    /// their nodes.
    pub fn recovery(&self) -> Option<String> {
        match self.is_chart {
            true => Some(format!(
                "run `{} recover`. After `kubectl scale`, scale back up instead",
                self.command
            )),
            false if self.command.rsplit(' ').next()?.starts_with("static/") => None,
            false => {
                Some("restore a survivor's data, or else a backup, into new volumes".to_owned())
            }
        }
    }

    /// The command that prints the end of the log of the chart's backup agent.
    pub(crate) fn backup_log(&self) -> Option<String> {
        let (_, release) = self.command.rsplit_once('/').filter(|_| self.is_chart)?;
        Some(format!("{} logs deploy/{release}-backup --tail 5", self.kubectl()))
    }

    pub(crate) fn adapt_plan(&self, plan: &mut Plan) {
        let checks = plan.checks.iter_mut().map(|check| &mut check.found);
        checks.chain(&mut plan.effects).chain([&mut plan.undo]).for_each(|text| self.adapt(text));
    }

    pub(crate) fn adapt_report(&self, report: &mut Report, cluster: &ClusterSnapshot) {
        report.not_checked.iter_mut().for_each(|gap| self.adapt(&mut gap.remedy));
        report.passed.iter_mut().for_each(|passed| self.adapt(&mut passed.statement));
        for finding in &mut report.findings {
            let titles = finding.remedies.iter_mut().map(|remedy| &mut remedy.title);
            let texts = titles.chain([&mut finding.evidence, &mut finding.advice]);
            texts.for_each(|text| self.adapt(text));
            if self.is_chart {
                self.adapt_chart_remedies(finding, cluster);
            }
        }
    }

    /// Rewrites the remedies that replace a member of the Helm chart. Its pod rejoins
    /// automatically, and a manual replacement would compete with that.
    fn adapt_chart_remedies(&self, finding: &mut Finding, cluster: &ClusterSnapshot) {
        for remedy in &mut finding.remedies {
            if let Some(Operation::RepairMember { member, .. }) = remedy.act
                && !remedy.commands.is_empty()
            {
                let title = "remove the member that differs, and run doctor again once its pod \
                             has rejoined";
                *remedy = Remedy::by_plan(cluster, title, Operation::Remove { member });
            }
        }
        let Some(member) = finding.members.first().and_then(|id| cluster.member(*id)) else {
            return;
        };
        let is_down = member.state.is_removable() || member.state == MemberState::NeverStarted;
        let is_down_rule = matches!(finding.rule, "member-up" | "member-started");
        // A member has no name until it has started, but its peer URL begins with the pod's name.
        let host = member.peer_urls.first().map(|url| quorate_host::host_of(url));
        let pod = host.as_ref().and_then(|host| host.split('.').next());
        let is_warning_or_worse = finding.severity < Severity::Info;
        if let Some(pod) = pod
            && (is_down && is_down_rule && is_warning_or_worse)
        {
            let (kubectl, pod) = (self.kubectl(), shell_word(pod.as_bytes()));
            // A blocked plan has no commands, and without quorum there is no plan.
            let may_replace = finding.remedies.iter().any(|remedy| {
                matches!(remedy.act, Some(Operation::Replace { .. })) && !remedy.commands.is_empty()
            });
            let remedy = |title: &str, words: String| Remedy {
                title: title.into(),
                act: None,
                commands: vec![format!("{kubectl} {words}")],
            };
            finding.advice = "Find out why its pod does not run. If `kubectl scale` has removed \
                              the pod, scale back up."
                .into();
            finding.remedies = vec![
                remedy("read the pod's events", format!("describe pod {pod}")),
                remedy("if it keeps crashing, read its log", format!("logs {pod} -c etcd")),
            ];
            if may_replace {
                let title = "if its data is damaged, discard it; the new pod rejoins automatically";
                finding.remedies.push(remedy(title, format!("delete pvc/data-{pod} pod/{pod}")));
            }
        }
    }

    /// `kubectl` with the flags for the cluster's namespace.
    pub(crate) fn kubectl(&self) -> String {
        self.command.rsplit_once(' ').unwrap_or_default().0.replacen(" quorate", "", 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::{Thresholds, evaluate};
    use crate::model::samples;

    fn plugin(target: &str) -> Plugin {
        Plugin { command: format!("kubectl quorate -n db {target}"), is_chart: false }
    }

    #[test]
    fn only_online_commands_use_the_plugin() {
        let mut text = "`quoratectl defrag --data-dir D`, `quoratectl du`".to_owned();
        plugin("sts/a").adapt(&mut text);
        assert_eq!(text, "`quoratectl defrag --data-dir D`, `kubectl quorate -n db sts/a du`");
    }

    #[test]
    fn a_divergent_pod_is_removed_and_left_to_rejoin() {
        let mut cluster = samples::healthy();
        cluster.audit.data.as_mut().unwrap().result.hashes[2].hash = 5;
        let mut report = evaluate(&cluster, &Thresholds::default());
        Plugin { is_chart: true, ..plugin("sts/a") }.adapt_report(&mut report, &cluster);
        let fix = &report.findings[0].remedies[0];
        assert_eq!(fix.act, Some(Operation::Remove { member: samples::IDS[2] }));
        assert!(!fix.commands.is_empty(), "{fix:?}");
    }

    #[test]
    fn only_static_pods_are_recovered_on_a_host() {
        assert!(plugin("sts/a").recovery().is_some());
        assert_eq!(plugin("static/etcd").recovery(), None);
    }
}
