//! Causes the incidents, and carries out the manual fixes that have no command.

pub mod certificates;
pub mod data;
pub mod host;
pub mod load;
pub mod members;
pub mod space;
