//! Generated incidents. A seed breaks a real cluster and picks a vantage point. The test then checks what `doctor`
//! claims about health, quorum and fault tolerance, by stopping members and writing. `restarts` checks its claim
//! that a member would come back.

mod claims;
mod member;
mod restarts;
mod scenario;
mod site;

pub use claims::setting;
pub use scenario::Random;
