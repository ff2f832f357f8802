//! Compares which address a name leads to, in etcd and in our programs, over generated resolver set-ups.

mod comparison;
mod name_server;
mod set_up;
