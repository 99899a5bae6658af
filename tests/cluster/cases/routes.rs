//! Routes, by the command.
