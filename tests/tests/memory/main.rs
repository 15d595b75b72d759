//! Members under real memory limits: each runs in a cgroup of its own, where the kernel kills it if it exceeds its budget. Others run on volumes of a fixed size.
//!
//! Needs root (`make test-memory`). The tests run one at a time. `make test-vm` runs those with a limit of 128 MiB on cgroup v2.

mod application;
mod cgroup;
mod large_restore;
mod large_values;
mod overload;
mod pressure;
mod scale;
mod volume;
mod writes;
