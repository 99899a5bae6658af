//! Each verdict appears in the situation that it names, and goes when its remedy is carried out.

mod copies;
mod nodes;
mod operator;
mod zones;
