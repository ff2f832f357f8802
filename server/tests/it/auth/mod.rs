//! Authentication and permissions on running members, compared with etcd 3.7.4.

mod changes;
mod client;
mod etcdctl;
mod files;
mod jwt;
mod lagging;
mod matrix;
mod members;
mod observe;
mod pair;
mod range_fuzz;
mod secrets;
mod watch;
