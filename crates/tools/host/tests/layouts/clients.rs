//! Services on the host that use an external etcd cluster.

use quorate_host::installation::{Kind, LocalClient, cluster_files_in, local_clients_in};

use crate::fixture::{Fixture, assert_contains};

const UNIT: &str = "/etc/systemd/system/k3s.service";
const VARIABLES: &str = "/etc/systemd/system/k3s.service.env";
const CONFIG: &str = "/etc/rancher/k3s/config.yaml";
const ENDPOINTS: &str = "http://10.0.0.1:2379,http://10.0.0.2:2379";

fn k3s(arguments: &str) -> Fixture {
    let host = Fixture::new();
    let command = format!("ExecStart=/usr/local/bin/k3s \\\n    {arguments} \\\n\n");
    host.write(UNIT, &format!("[Service]\nEnvironmentFile=-{VARIABLES}\n{command}"));
    host.link("/etc/systemd/system/multi-user.target.wants/k3s.service", UNIT);
    host
}

fn clients(host: &Fixture) -> Vec<LocalClient> {
    local_clients_in(&host.path("/"))
}

#[test]
fn k3s_takes_its_endpoints_from_a_flag_a_variable_or_its_config_file() {
    let flag = format!("server \\\n\t'--datastore-endpoint' \\\n\t'{ENDPOINTS}'");
    for (arguments, file, text) in [
        (&*flag, UNIT, None),
        ("server", VARIABLES, Some(format!("K3S_DATASTORE_ENDPOINT='{ENDPOINTS}'\n"))),
        ("server", CONFIG, Some(format!("datastore-endpoint: {ENDPOINTS}\n"))),
    ] {
        let host = k3s(arguments);
        host.write(CONFIG, "datastore-endpoint: http://overridden:2379\n");
        text.inspect(|text| host.write(file, text));
        let expected = LocalClient {
            name: "k3s".to_owned(),
            unit: "k3s.service".to_owned(),
            endpoints: ENDPOINTS.split(',').map(str::to_owned).collect(),
            file: host.path(file),
        };
        assert_eq!(clients(&host), [expected]);
    }
}

#[test]
fn a_rebuild_of_k3s_needs_its_token() {
    for (flag, directory) in [("", "/var/lib/rancher/k3s"), ("--data-dir /srv/k3s", "/srv/k3s")] {
        let host = k3s(&format!("server --datastore-endpoint={ENDPOINTS} {flag}"));
        let found = cluster_files_in(&host.path("/"), &[]).into_iter().map(|file| file.path);
        assert_eq!(Vec::from_iter(found), [host.path(directory).join("server/token")]);
    }
}

#[test]
fn passwords_are_never_returned() {
    assert_eq!(clients(&k3s("server --datastore-endpoint=postgres://k:secret@db/k3s")), []);
    assert_eq!(clients(&k3s("server --datastore-endpoint=https://k:se/cret@kv:2379")), []);
    let host = k3s("server --datastore-endpoint=https://k:secret@kv:2379");
    assert_eq!(clients(&host)[0].endpoints, ["https://kv:2379"]);
}

#[test]
fn k3s_is_a_client_unless_it_has_embedded_data() {
    let host = k3s(&format!("server --datastore-endpoint={ENDPOINTS}"));
    let dir = "/var/lib/rancher/k3s/server/db/etcd";
    host.write(&format!("{dir}/config"), &format!("data-dir: {dir}\n"));
    assert_contains(&host.error(), "no etcd or Quorate member");
    host.write(&format!("{dir}/member/wal/0.wal"), "");
    assert_eq!((host.single().kind, clients(&host)), (Kind::K3s, Vec::new()));
}

#[test]
fn an_api_servers_endpoints_are_traced_to_their_file() {
    let host = Fixture::new();
    let unit = "[Service]\nEnvironmentFile=/etc/api\nExecStart=/bin/kube-apiserver $ETCD_FLAGS\n";
    host.write("/lib/systemd/system/api.service", unit);
    host.write("/etc/api", &format!("ETCD_FLAGS=\"--etcd-servers={ENDPOINTS}\"\n"));
    let [client] = &clients(&host)[..] else { panic!("expected one client") };
    assert_eq!((&*client.name, &*client.unit), ("kube-apiserver", "api.service"));
    assert_eq!((client.endpoints.len(), &client.file), (2, &host.path("/etc/api")));
}
