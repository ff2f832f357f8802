//! Which source wins, and which settings of the others stay.

use quorate_advice::GivenFlag;

use super::{Connection, ConnectionFlags, Origin, Profile, Purpose, Service, Sources};

fn flags(settings: &str) -> ConnectionFlags {
    let value_of = |flag: &str| {
        let mut pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.find(|(name, _)| *name == flag).map(|(_, value)| value.to_owned())
    };
    let flags = ConnectionFlags::from_settings(value_of);
    assert_ne!(flags, ConnectionFlags::default());
    flags
}

/// `layers` has the form `flags: a=1 b=2; etcdctl: c=3`.
fn sources(purpose: Purpose, layers: &str) -> Sources {
    let mut sources = Sources { purpose, ..Sources::default() };
    for (layer, settings) in layers.split("; ").filter_map(|layer| layer.split_once(": ")) {
        let flags = flags(settings);
        match layer {
            "flags" => sources.flags = flags,
            "backup" => sources.backup_variables = flags,
            "file" => sources.backup_files = flags,
            "etcdctl" => sources.etcdctl_variables = flags,
            "service" => sources.service = Some(Service { flags, ..Service::default() }),
            "profile" => {
                let user = flags.user_name().map(str::to_owned);
                sources.profile =
                    Some(Profile { endpoints: flags.endpoints(), user, ..Profile::default() });
            }
            other => panic!("{other} is not a layer"),
        }
    }
    sources
}

#[track_caller]
fn assert_merged(purpose: Purpose, layers: &str, expected: &str) {
    let sources = sources(purpose, layers);
    assert_eq!(sources.merge(sources.service.as_ref()), flags(expected), "{purpose:?}: {layers}");
}

#[test]
fn what_is_named_wins_for_every_command() {
    for purpose in [Purpose::Cluster, Purpose::Backups, Purpose::Daemon] {
        for (layers, origin) in [
            ("flags: endpoints=a; profile: endpoints=b; etcdctl: endpoints=b", Origin::Flags),
            ("profile: endpoints=a; backup: endpoints=b; etcdctl: endpoints=b", Origin::Profile),
            ("backup: endpoints=a; file: endpoints=b", Origin::BackupSettings),
            ("file: endpoints=a; service: endpoints=b", Origin::BackupSettings),
            ("etcdctl: endpoints=a; service: endpoints=b", Origin::EtcdctlVariables),
            ("service: endpoints=a", Origin::Host),
        ] {
            assert_eq!(sources(purpose, layers).origin(), origin, "{purpose:?}: {layers}");
            assert_merged(purpose, layers, "endpoints=a");
        }
    }
}

#[test]
fn a_profile_gets_no_login_of_another_cluster() {
    for purpose in [Purpose::Cluster, Purpose::Backups] {
        for (lower, password) in [
            ("etcdctl: password=p", "password=p"),
            ("etcdctl: endpoints=b cacert=c user=root password=p", "password=p"),
            ("etcdctl: endpoints=b user=other password=p", ""),
            ("etcdctl: endpoints=b user=root:p auth-jwt-token=t", ""),
            ("backup: endpoints=b user=other password-file=f", ""),
            ("file: endpoints=b user=root password-file=f", ""),
        ] {
            let layers = format!("profile: endpoints=a user=root; {lower}");
            assert_merged(purpose, &layers, &format!("endpoints=a user=root {password}"));
        }
    }
}

#[test]
fn the_backups_login_stays_with_their_endpoints() {
    let backup = "backup: endpoints=b user=root password=p";
    for named in ["flags: endpoints=a", "etcdctl: endpoints=a"] {
        assert_merged(Purpose::Cluster, &format!("{named}; {backup}"), "endpoints=a");
    }
}

#[test]
fn etcdctls_variables_do_not_change_saved_settings() {
    let shell = "etcdctl: cacert=c cert=c key=c user=u:p insecure-skip-tls-verify=true";
    for (saved, added) in [
        ("endpoints=a", "user=u:p"),
        ("endpoints=https://a cacert=own", "user=u:p"),
        ("endpoints=https://a cert=own key=own", ""),
    ] {
        let expected = format!("{saved} {added}");
        assert_merged(Purpose::Daemon, &format!("flags: {saved}; {shell}"), &expected);
        for layer in ["backup", "file", "service"] {
            assert_merged(Purpose::Backups, &format!("{layer}: {saved}; {shell}"), &expected);
        }
    }
}

#[test]
fn etcdctls_variables_complete_the_flags_of_a_backup() {
    for (layers, expected) in [
        ("flags: endpoints=a; etcdctl: cacert=c", "endpoints=a cacert=c"),
        ("flags: password-file=f; etcdctl: user=u", "user=u password-file=f"),
        ("flags: cert=c user=u; etcdctl: user=u:p", "cert=c user=u password=p"),
        ("flags: cert=c; etcdctl: user=u:p", "cert=c"),
        ("flags: endpoints=a; etcdctl: user=u", "endpoints=a"),
    ] {
        assert_merged(Purpose::Backups, layers, expected);
    }
}

#[test]
fn only_the_shell_can_contradict_itself() {
    for layer in ["backup", "file"] {
        let both = format!("{layer}: endpoints=a; etcdctl: endpoints=b");
        for purpose in [Purpose::Cluster, Purpose::Backups] {
            assert!(sources(purpose, &both).rival().is_some());
            assert!(sources(purpose, &format!("flags: endpoints=c; {both}")).rival().is_none());
        }
        assert!(sources(Purpose::Daemon, &both).rival().is_none());
        let typed = Sources { is_config_typed: true, ..sources(Purpose::Backups, &both) };
        assert_eq!(typed.rival().is_some(), layer == "backup");
    }
}

#[test]
fn a_printed_command_repeats_a_cluster_that_was_named() {
    for (named, is_supplied) in [
        ("", true),
        ("; flags: endpoints=a", false),
        ("; flags: endpoints=a; etcdctl: endpoints=b", false),
    ] {
        let layers = format!("service: endpoints=a{named}");
        let mut connection = Connection::new(sources(Purpose::Backups, &layers)).expect("valid");
        connection.use_service();
        let expected = GivenFlag { name: "endpoints".into(), value: "a".into(), is_supplied };
        assert_eq!(connection.to_repeat(), [expected]);
    }
}

#[test]
fn settings_that_belong_together_come_from_one_source() {
    for (higher, lower, expected) in [
        ("endpoints=a", "discovery-srv=b cacert=c", "endpoints=a cacert=c"),
        ("local=true", "endpoints=b cacert=c user=u:p", "local=true user=u:p"),
        ("cert=a", "key=k", "cert=a key=k"),
        ("cert=a", "cert=b key=k", "cert=a"),
        ("user=a", "password=p", "user=a password=p"),
        ("user=a", "user=a:p", "user=a password=p"),
        ("user=a", "user=b password=p", "user=a"),
        ("user=a", "user=b:p auth-jwt-token=t", "user=a"),
        ("user=a:p", "password-file=f", "user=a:p"),
        ("password=p", "user=a password-file=f", "user=a password=p"),
        (
            "dial-timeout=2",
            "dial-timeout=9s keepalive-time=1m",
            "dial-timeout=2s keepalive-time=60",
        ),
    ] {
        assert_eq!(flags(higher).or(flags(lower)), flags(expected), "{higher} over {lower}");
    }
}

#[test]
fn settings_can_be_repeated_without_their_secrets() {
    let given = flags("endpoints=a,b user=root:hunter2 dial-timeout=1m30s insecure-transport=0");
    let settings = given.settings().into_iter().map(|(name, value)| format!("{name}={value}"));
    let settings = Vec::from_iter(settings).join(" ");
    assert_eq!(settings, "endpoints=a,b user=root dial-timeout=1m30s insecure-transport=false");
    assert!(!format!("{given:?}").contains("hunter2"));
}
