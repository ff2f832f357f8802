//! etcd 3.3, as CentOS 7 ships it.

use testbed::Version::V3_3_11;
use testbed::hosts::Layout::PlainUnit;
use testbed::reference;

use super::journeys::gone_for_good;
use super::site::Hosts;
use crate::journey::Person;

#[test]
fn a_learner_is_refused_and_backups_are_drilled() {
    let site = Hosts::start(PlainUnit, reference(V3_3_11, "etcd"), 1);
    let refusal = site
        .on(0, "! quorate ctl member add m2 --learner --peer-urls http://$ip:2382 --guarded 2>&1");
    assert!(refusal.contains("etcd 3.3.11 has no learners"), "{refusal}");
    site.lab.wait_for_voters(&[0]).unwrap();
    for tool in ["quorate doctor", "quorate --output json"] {
        let report = site.on(0, &format!("{tool} || [ $? = 1 ]"));
        assert!(report.contains("etcd 3.3.11 gets no fixes for data-loss bugs"), "{report}");
    }
    assert!(!site.assert_shows(0, &["HEALTHY"]).contains("UNKNOWN"));
    site.on(
        0,
        "export QUORATE_BACKUP_STORE=file:///root/backups; quorate backup now
         timeout 60 quorate backup drill --server-binary /usr/local/bin/etcd",
    );
}

#[test]
#[ignore = "long"]
fn the_quota_fills_and_two_hosts_are_lost() {
    let mut site = Hosts::start(PlainUnit, reference(V3_3_11, "etcd"), 3);
    site.on_all(
        "sed -i 's/ --name/ --quota-backend-bytes 16777216&/' /lib/systemd/system/etcd.service
         systemctl daemon-reload; systemctl restart etcd",
    );
    site.on(0, "until quorate ctl alarm list | grep NOSPACE; do printf %500000s | quorate ctl put /large || true; done");
    let report = site.on(0, "! quorate doctor");
    assert!(report.contains("alarm NOSPACE"), "{report}");
    site.travel(Person::default());
    site.lose_two();
    site.travel(gone_for_good());
    let rejoin = format!("quorate rejoin --yes --endpoints {}", site.lab.hosts[0].client_url());
    for _ in 0..2 {
        let new = site.lab.add_replacement().unwrap();
        site.on(new, &rejoin);
    }
    site.lab.wait_for_voters(&[0, 3, 4]).unwrap();
    assert_eq!(site.lab.missing_keys(4, &site.keys).unwrap(), [""; 0]);
}
