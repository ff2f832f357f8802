//! Members for this module's tests.

use serde_json::json;

use crate::installation::Installation;

/// A stopped member without data. `settings` are its flags.
pub(crate) fn member(settings: &[(&str, &str)]) -> Installation {
    let value = |name: &str| settings.iter().find(|it| it.0 == name).map(|it| it.1);
    let urls = |name: &str| Vec::from_iter(value(name));
    let flag = |(name, value): &(&str, &str)| {
        let source = crate::installation::SettingSource::Flag { file: None };
        ((*name).to_owned(), json!({"value": value, "source": source}))
    };
    let member = json!({
        "kind": "systemd", "server": "etcd", "evidence": [], "name": value("name").unwrap_or("m1"), "endpoints": [],
        "advertised_client_urls": urls("advertise-client-urls"), "peer_urls": urls("initial-advertise-peer-urls"),
        "metrics_urls": [], "data_dir": "/nonexistent", "control": crate::installation::Control::Unmanaged,
        "settings": serde_json::Map::from_iter(settings.iter().map(flag)), "mounts": [],
    });
    serde_json::from_value(member).unwrap()
}
