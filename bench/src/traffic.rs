//! Sends images, receives them, and checks every one.

pub mod bulk_fill;

pub mod audit;
pub mod commits;
pub mod gateway_access;
pub mod gateway_connection;
pub mod http_inbox;
pub mod interfaces;
pub mod python;
pub mod receiving;
pub mod s3_requests;
pub mod sending;
pub mod stream;
