//! Measures the space used under a prefix, and reports progress meanwhile.

use quorate_keyspace::usage::{Options, of_cluster, of_file};
use quorate_keyspace::{FileView, Progress};

use super::Source;
use super::tasks::{Replier, throttled};
use crate::query::{Reply, Response};

/// Limits on the result: levels of prefixes, prefixes in total, and largest keys. They keep it small enough to draw and
/// to record. The operator can measure any prefix again for more detail.
const DEPTH: usize = 8;
const PREFIXES_MAX: usize = 4000;
const TOP_KEYS: usize = 200;

pub async fn cluster_usage(source: &mut Source, prefix: Vec<u8>, replier: &Replier) -> Response {
    let member = source.best().await?;
    let usage = of_cluster(&member, &options(prefix), 0, &progress(replier)).await;
    Ok(Reply::Usage(Box::new(usage.map_err(|error| error.to_string())?)))
}

/// Measures a file with blocking I/O.
pub fn file_usage(view: &FileView, prefix: Vec<u8>, replier: &Replier) -> Response {
    let usage = of_file(view, &options(prefix), &progress(replier));
    Ok(Reply::Usage(Box::new(usage.map_err(|error| error.with_hint())?)))
}

fn options(prefix: Vec<u8>) -> Options {
    Options { prefix: prefix.into(), depth: DEPTH, top_keys: TOP_KEYS, prefixes_max: PREFIXES_MAX }
}

fn progress(replier: &Replier) -> Progress {
    let replier = replier.clone();
    throttled(move |_, done, total| replier.report(Reply::Scanning { done, total }))
}
