//! Translates the settings of the agent's pod on this node, so that a command on the node can use them.

use quorate_installation::syntax::parse_flags;
use quorate_installation::{AgentPod, ServiceSettings};

use super::variables::variable;

/// These name directories and programs that only the pod can use. Its only endpoint is this node's member, which a command
/// finds by itself, and which `rejoin` must not be limited to.
const OF_POD: [&str; 8] = [
    "spool-dir",
    "server-binary",
    "on-failure",
    "on-success",
    "endpoints",
    "cacert",
    "cert",
    "key",
];
/// The node has these files under the same paths.
const OF_NODE: &str = "include";

pub fn settings(pod: &AgentPod) -> ServiceSettings {
    let flags = parse_flags(&pod.command).into_iter();
    let flags = flags.map(|flag| (variable(&flag.name), flag.value));
    let all = pod.variables.clone().into_iter().chain(flags);
    let shared = all.filter(|(name, _)| is_shared(name));
    let environment = shared.map(|(name, value)| {
        let value = if name == variable(OF_NODE) { value } else { on_node(&value, pod) };
        (name, value)
    });
    ServiceSettings { environment: environment.collect(), ..ServiceSettings::default() }
}

fn is_shared(name: &str) -> bool {
    let is_setting = name.starts_with(&variable(""))
        || name.starts_with("AWS_")
        || name.to_uppercase().ends_with("_PROXY")
        || name == "SSL_CERT_FILE";
    is_setting && !OF_POD.map(variable).contains(&name.to_owned())
}

/// Rewrites the paths in a value: the value itself, a directory store, or an option in a store's URL.
fn on_node(value: &str, pod: &AgentPod) -> String {
    let root = pod.root.display();
    let rewrite = |part: &str| {
        let part = part.replace("=/", &format!("={root}/"));
        let path = part.strip_prefix("file://").unwrap_or(&part);
        if path.starts_with('/') { format!("{root}{path}") } else { part }
    };
    Vec::from_iter(value.split(',').map(rewrite)).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_into_the_container() {
        let variables = [
            ("QUORATE_BACKUP_STORE", "s3://b/p?cacert=/etc/ca,file:///backups"),
            ("QUORATE_BACKUP_S3_CACERT", "/etc/quorate/s3-ca.crt"),
            ("QUORATE_BACKUP_ENDPOINTS", "https://127.0.0.1:2379"),
            ("QUORATE_BACKUP_INCLUDE", "/etc/kubernetes/pki/sa.key"),
            ("QUORATE_BACKUP_SPOOL_DIR", "/tmp"),
            ("LD_PRELOAD", "/a.so"),
        ];
        let pod = AgentPod {
            name: "a".into(),
            root: "/proc/7/root".into(),
            command: ["agent", "run", "--keep-last=3"].map(String::from).into(),
            variables: variables.map(|(name, value)| (name.into(), value.into())).into(),
        };
        let values = Vec::from_iter(settings(&pod).environment.into_values());
        let store = "s3://b/p?cacert=/proc/7/root/etc/ca,/proc/7/root/backups";
        let ca = "/proc/7/root/etc/quorate/s3-ca.crt";
        assert_eq!(values, ["/etc/kubernetes/pki/sa.key", "3", ca, store]);
    }
}
