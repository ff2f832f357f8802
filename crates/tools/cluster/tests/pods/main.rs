//! The diagnosis of a pod that is down, from what Kubernetes reports to the commands that `doctor` prints.

mod causes;
mod fixture;
mod steps;
