//! In-place recovery and `rejoin`, run as an operator would run them.

mod benchmark;
mod disasters;
mod guards;
mod mistakes;
mod operator;
mod rancher;
mod released;
mod user_setups;
