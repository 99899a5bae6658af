//! Tests on simulated clusters. They are one program, since cargo links each program anew and runs one after the other.

mod bad_days;
mod bundles;
mod corruption;
mod full;
mod half_broken;
mod links;
mod members;
mod power;
mod repair;
mod slow;
mod slow_networks;
mod versions;
mod walk;
mod workers;
