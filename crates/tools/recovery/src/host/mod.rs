//! What only a recovery does on a host, whether that is this host or one behind `ssh`
//! ([ADR 12](../../../../../docs/adr/0012-in-place-recovery.md)). `quorate_control` has the connection, and stops, edits and
//! starts the member.
//!
//! - `operation` lists the operations. The steps use them through `changes`.
//! - `survey` reads a host, and `space` checks its disks.
//! - `data` moves data directories. `member_files` installs a member from the store. `own_command` runs `rejoin` or `setup`.

mod changes;
pub mod data;
mod member_files;
mod operation;
mod own_command;
mod space;
mod survey;

pub use changes::{
    change_data, revert_member, start_control_plane, stop_control_plane, wait_for_edits,
};
pub use data::{
    MemberData, StagedRestore, discard_if_empty, kept_data_dir, kept_path, undone_path,
};
pub use member_files::{Needs, lacks_certificates, may_be_unconfigured};
pub use operation::{DataAction, Operation};
pub use own_command::{CommandError, CommandOutput, OwnCommand};
pub use space::{
    check_data_space, check_restore_space, check_scratch_space, has_room_to_export_later,
};
pub use survey::{Data, HostSurvey, MemberSurvey, ambiguous_members, has_backup_service};
