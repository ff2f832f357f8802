//! Causes the incidents, and carries out the advice that no command can.

pub mod certificates;
pub mod data;
pub mod host;
pub mod load;
pub mod members;
pub mod space;
