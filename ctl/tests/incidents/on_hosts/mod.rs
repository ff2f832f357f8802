//! Journeys on test hosts, with `sudo` and without flags. A host that is off drops packets, and a client keeps retrying.

mod foresight;
mod journeys;
mod mistakes;
mod old_etcd;
mod reports;
mod site;
mod unknown;
