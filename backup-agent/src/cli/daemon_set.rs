//! Translates the settings of the agent's pod on this node, so that a command on the node can use them.

use quorate_advice::{Flag, VARIABLE_PREFIX, variable_of};
use quorate_backup::store::StoreList;
use quorate_host::installation::syntax::parse_flags;
use quorate_host::installation::{AgentPod, ServiceSettings};

/// These name directories and programs that only the pod can use. Its only endpoint is this node's member, which a command
/// finds by itself, and which `rejoin` must not be limited to.
const OF_POD: [Flag; 8] = [
    Flag::SpoolDir,
    Flag::ServerBinary,
    Flag::OnFailure,
    Flag::OnSuccess,
    Flag::Endpoints,
    Flag::Cacert,
    Flag::Cert,
    Flag::Key,
];
/// The settings that name a file, although their names do not end in `_FILE`. `--include` is not among them, because the node
/// has those files under the same paths.
const OTHER_FILES: [Flag; 2] = [Flag::Config, Flag::S3Cacert];

pub fn settings(pod: &AgentPod) -> ServiceSettings {
    let flags = parse_flags(&pod.command).into_iter();
    let flags = flags.map(|flag| (variable_of(&flag.name), flag.value));
    let all = pod.variables.clone().into_iter().chain(flags);
    let shared = all.filter(|(name, _)| is_shared(name));
    let environment = shared.map(|(name, value)| {
        let value = on_node(&name, value, pod);
        (name, value)
    });
    ServiceSettings { environment: environment.collect(), ..ServiceSettings::default() }
}

fn is_shared(name: &str) -> bool {
    let is_setting = name.starts_with(VARIABLE_PREFIX)
        || name.starts_with("AWS_")
        || name.to_uppercase().ends_with("_PROXY")
        || name == "SSL_CERT_FILE";
    is_setting && !OF_POD.map(Flag::variable).contains(&name.to_owned())
}

/// Rewrites the paths in a setting. Only its name shows whether it has any, because a secret may start with a slash too.
fn on_node(name: &str, value: String, pod: &AgentPod) -> String {
    let rewrite = |path: &str| {
        if path.starts_with('/') {
            format!("{}{path}", pod.root.display())
        } else {
            path.to_owned()
        }
    };
    if name.ends_with("_FILE")
        || name == "AWS_CA_BUNDLE"
        || OTHER_FILES.iter().any(|flag| flag.variable() == name)
    {
        rewrite(&value)
    } else if name == Flag::Store.variable()
        && let Ok(StoreList(stores)) = value.parse()
    {
        Vec::from_iter(stores.into_iter().map(|store| store.map_paths(rewrite).url())).join(",")
    } else {
        value
    }
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;
    use std::path::PathBuf;

    use clap::{Args, Command};

    use super::*;
    use crate::cli::run::RunSettings;

    fn values(variables: &[(&str, &str)], flags: &[&str]) -> Vec<String> {
        let pod = AgentPod {
            name: "a".into(),
            root: "/proc/7/root".into(),
            command: ["agent", "run"].iter().chain(flags).map(ToString::to_string).collect(),
            variables: variables.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
        };
        settings(&pod).environment.into_values().collect()
    }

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
        let store = "s3://b/p?cacert=/proc/7/root/etc/ca,file:///proc/7/root/backups";
        let ca = "/proc/7/root/etc/quorate/s3-ca.crt";
        assert_eq!(
            values(&variables, &["--keep-last=3"]),
            ["/etc/kubernetes/pki/sa.key", "3", ca, store]
        );
    }

    #[test]
    fn values_that_only_look_like_paths_are_kept() {
        for (name, value) in [
            ("AWS_SECRET_ACCESS_KEY", "/K7MDENG/bPxRfiCY"),
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials"),
            ("QUORATE_BACKUP_PASSWORD", "/a,/b=/c"),
            ("QUORATE_BACKUP_HEARTBEAT_URL", "https://example.com/ping?from=/a"),
            ("QUORATE_BACKUP_STORE", "s3://b/a=/p?sse=aws:kms&sse-kms-key-id=/key"),
        ] {
            assert_eq!(values(&[(name, value)], &[]), [value]);
        }
    }

    #[test]
    fn every_flag_that_takes_a_path_is_rewritten_or_dropped() {
        let run = RunSettings::augment_args(Command::new("run"));
        let paths = run
            .get_arguments()
            .filter(|arg| arg.get_value_parser().type_id() == TypeId::of::<PathBuf>());
        let kept = paths
            .filter_map(|arg| arg.get_long())
            .filter(|flag| values(&[], &[&format!("--{flag}=/a")]) == ["/a"]);
        assert_eq!(Vec::from_iter(kept), ["include"]);
    }
}
