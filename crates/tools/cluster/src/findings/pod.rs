//! Advice for a member of the Helm chart that is down. Its pod rejoins automatically, so no member is replaced by hand.

use quorate_advice::{PodStep, Step, Title};
use quorate_net::host_of;

use super::Finding;
use quorate_observe::{ClusterSnapshot, MemberSnapshot};

pub(super) struct Pod<'a> {
    cluster: &'a ClusterSnapshot,
    name: &'a str,
}

impl<'a> Pod<'a> {
    /// `None` unless the chart runs the member.
    pub(super) fn of(cluster: &'a ClusterSnapshot, member: &'a MemberSnapshot) -> Option<Self> {
        // A member has no name until it has started, but its peer URL begins with the pod's name.
        let name = host_of(member.peer_urls.first()?).split('.').next()?;
        cluster.place().is_chart().then_some(Self { cluster, name })
    }

    /// `can_rejoin` says whether the cluster would accept the pod with an empty volume.
    pub(super) fn advise(&self, finding: Finding, can_rejoin: bool) -> Finding {
        let step = |step: fn(String) -> PodStep| [Step::OnPod(step(self.name.to_owned()))];
        let finding = finding
            .advice("Find out why its pod does not run. If `kubectl scale` has removed the pod, scale back up.")
            .steps(self.cluster, "read the pod's events", step(PodStep::ReadEvents))
            .steps(self.cluster, Title::when("it keeps crashing", "read its log"), step(PodStep::ReadLog));
        if !can_rejoin {
            return finding;
        }
        let title =
            Title::when("its data is damaged", "discard it; the new pod rejoins automatically");
        finding.steps(self.cluster, title, step(PodStep::DiscardData))
    }
}
