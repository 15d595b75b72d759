//! Generates the services and messages from `proto/`.

use std::path::PathBuf;

use tonic_prost_build::Config;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let own = ["admin", "consensus", "peer", "session"]
        .map(|name| PathBuf::from(format!("proto/outrigger/v1/{name}.proto")));
    tonic_prost_build::configure()
        .bytes(".")
        // Programs may name the library's watch types through either crate, so both must have the same ones.
        .extern_path(".outrigger.v1.WatchResponse", "::outrigger_client::WatchResponse")
        .extern_path(".outrigger.v1.WatchedMember", "::outrigger_client::WatchedMember")
        .compile_protos(&own, &["proto".into()])?;

    // The Rust client library checks this in, so that it needs neither this crate nor protoc.
    let library = PathBuf::from(std::env::var("OUT_DIR")?).join("library");
    std::fs::create_dir_all(&library)?;
    let application = ["proto/outrigger/v1/consensus.proto", "proto/outrigger/v1/session.proto"];
    let client_only = tonic_prost_build::configure().build_server(false).build_transport(false);
    client_only.bytes(".").out_dir(library).compile_protos(&application, &["proto"])?;

    // A set of their own for clients who ask for the protocol; it has no comments, which would triple its size.
    let etcd = ["proto/etcd/rpc.proto", "proto/etcd/lock.proto", "proto/etcd/election.proto"];
    let mut config = Config::new();
    config.skip_source_info();
    let descriptors = PathBuf::from(std::env::var("OUT_DIR")?).join("etcd.bin");
    tonic_prost_build::configure()
        .bytes(".")
        // A service that serves a part of its methods implements those; calls of the others never reach it.
        .generate_default_stubs(true)
        .file_descriptor_set_path(descriptors)
        .compile_with_config(config, &etcd, &["proto"])?;
    println!("cargo:rerun-if-changed=proto");
    Ok(())
}
