//! What a node does while it leads.

pub mod admission;
pub mod copying;
mod full_there;
mod undecided;
pub mod voting;
