//! The server under all routes: HTTPS, silent and slow clients, crowds, probes and pages of other sites.

mod alerts;
mod basic;
mod crowds;
mod fixture;
mod https;
mod load;
mod pages;
mod probes;
mod reasons;
mod waits;
mod workers;
