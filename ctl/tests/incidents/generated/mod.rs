//! Generated incidents. A seed breaks a real cluster and picks a vantage point. The test then checks what `doctor`
//! claims about quorum and fault tolerance, by stopping members and writing.

mod claims;
mod scenario;
mod site;
