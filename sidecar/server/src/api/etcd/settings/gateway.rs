//! Which HTTP requests the client port accepts.

/// The settings of the JSON API. By default it is served under any host name, and to no web page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewaySettings {
    /// Whether `/v3` is turned off. The health, version and metrics endpoints stay.
    pub is_disabled: bool,
    /// The origins of web pages that are served, as browsers send them; `*` stands for all.
    pub origins: Vec<String>,
    /// The host names of plaintext requests that are served, without a port; empty for all.
    pub hosts: Vec<String>,
}
