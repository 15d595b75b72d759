# shellcheck shell=bash
# Lets cargo build for aarch64-unknown-linux-gnu. Source it in the root of the checkout.
bash tests/deps.sh arm64 >&2
# A standard library only works with its own compiler, so both come from conda-forge.
rust=$(bash tests/conda.sh rust-std-aarch64-unknown-linux-gnu=1.94.0 rust=1.94.0)
export PATH=$rust:$PATH CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
