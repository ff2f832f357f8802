//! Timelines: which history of a cluster a backup or delta belongs to.
//!
//! A cluster id and a revision do not identify a state. `etcdutl snapshot restore` and wiped data directories both keep the id and
//! reuse revisions. So every backup and delta belongs to a timeline, and two rules keep histories apart:
//!
//! - A backup continues the current timeline if its content or an unbroken watch (`witness`) proves that it has the
//!   same history. It starts the next one after a break, or if deltas might otherwise join two histories (`placement`).
//! - The recorder never starts a timeline. It appends deltas only after the cluster has replayed the last recorded revisions, and
//!   asks for a full backup if the cluster cannot replay them (`recording`).
//!
//! The decisions are functions of their arguments, so the model test runs them without a cluster, a disk or a clock.

mod evidence;
mod placement;
mod recording;
mod source;
mod superseded;
mod witness;

pub use evidence::{Evidence, KvHash};
pub use placement::{Capture, Placement, has_lost_most_keys, place, timeline_of_survivor};
pub use recording::{ClusterPosition, NeedsBackup, Recording};
pub use superseded::{is_superseded, mark_superseded};
pub use witness::{WatchLink, Watched};
