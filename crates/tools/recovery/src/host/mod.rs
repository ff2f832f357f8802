//! What an in-place recovery does on a host, whether that is this host or one behind `ssh`
//! ([ADR 12](../../../../../docs/adr/0012-in-place-recovery.md)).
//!
//! - `operation` lists the operations. Each is idempotent, so it can be repeated after a crash or a
//!   lost connection. `connection` runs one locally, or through `ssh` and `serve`. The steps
//!   use them through `managed`.
//! - `survey` reads a host, `space` checks its disks, and `start` examines its member.
//! - `control` selects the `supervisor` that stops and starts its member: `static_pod`, `systemd`,
//!   `container`, `wrapped` (a container in a unit), `embedded`, `user_process` or `by_hand`. `engine` and
//!   `compose` run those programs.
//! - `settings` edits files, `data` moves data directories, and `kubernetes` stops and starts the
//!   control plane. `state` has the recovery's own files. `own_command` runs `rejoin` or `setup`.

mod by_hand;
mod compose;
mod connection;
mod container;
mod control;
pub mod data;
mod embedded;
mod engine;
mod kubernetes;
mod managed;
mod operation;
mod own_command;
mod serve;
mod settings;
mod space;
mod ssh;
mod start;
mod state;
mod static_pod;
mod supervisor;
mod survey;
mod systemd;
mod user_process;
mod wrapped;

pub use connection::{Host, Hosts};
pub use container::OLD_INFIX;
pub use data::{
    MemberData, StagedRestore, discard_if_empty, kept_data_dir, kept_path, undone_path,
};
pub use kubernetes::ControlPlane;
pub use managed::Managed;
pub use operation::{Action, Operation};
pub use own_command::{CommandError, CommandOutput, OwnCommand};
pub use quorate_survey::ssh::Destination;
pub use serve::{protocol, serve};
pub use space::{
    check_data_space, check_restore_space, check_scratch_space, has_room_to_export_later,
};
pub use start::{Started, check_start};
pub use state::{HELD_BY, held_by, require_permission, state_dir};
pub use supervisor::Commands;
pub use survey::{Data, MemberSurvey, Survey, detect_members, has_backup_service};
