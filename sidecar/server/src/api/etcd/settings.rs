//! The settings of the client port's services.

mod capacity;
mod gateway;

pub use capacity::Capacity;
pub use gateway::GatewaySettings;
