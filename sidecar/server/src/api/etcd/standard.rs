//! gRPC's own services: health, and reflection, which tells clients the protocol.

use outrigger_proto::ETCD_DESCRIPTORS;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::Routes;
use tonic_reflection::server::Builder;

/// The largest request: it names a service, a file or a symbol, and an answer of reflection repeats it.
const REQUEST_BYTES: usize = 4 << 10;

/// Health, which is the port's own and not the cluster's, as in etcd; and both versions of reflection.
pub(super) fn routes() -> Routes {
    let (_, health) = tonic_health::server::health_reporter();
    let routes = Routes::new(health.max_decoding_message_size(REQUEST_BYTES).accept_compressed(Gzip));
    let described = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(ETCD_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let (v1, v1alpha) = match (described().build_v1(), described().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => (v1, v1alpha),
        (Err(error), _) | (_, Err(error)) => {
            tracing::error!(%error, "the protocol's own description cannot be read: reflection is not served");
            return routes;
        }
    };
    routes
        .add_service(v1.max_decoding_message_size(REQUEST_BYTES).accept_compressed(Gzip))
        .add_service(v1alpha.max_decoding_message_size(REQUEST_BYTES).accept_compressed(Gzip))
        .prepare()
}
