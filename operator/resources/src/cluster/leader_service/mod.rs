//! The decisions behind `spec.leaderService`: who leads, which pod labels change, and what the status says.

pub mod condition;
pub mod labels;
pub mod reports;
