//! The make targets, the scripts and the CI stages, run against stub programs.

mod builds;
mod full;
mod gate;
mod isolation;
mod opt_in;
mod sandbox;
