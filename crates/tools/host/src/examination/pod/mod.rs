//! Examines a member's pod from what Kubernetes reports about it. The caller does the requests.
//!
//! `status` decides whether the pod is in trouble, and which log to read. `diagnosis` finds the cause in the status, the
//! events and that log. `down` is the result.

mod diagnosis;
mod down;
mod status;

pub use diagnosis::{INIT_WAITS, NO_VOLUME, PROBE, UNSCHEDULABLE};
pub use down::{DataVolume, Diagnosis, DownPod, InitialState, Joining};
pub use status::{Run, Trouble};
