//! Tests on simulated clusters. They are one program, since cargo links each program anew and runs one after the other.

mod bad_days;
mod full;
mod half_broken;
mod lines;
mod links;
mod members;
mod power;
mod repair;
mod rot;
mod slow;
mod versions;
mod walk;
mod workers;
