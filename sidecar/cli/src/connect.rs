//! What the command line adds to a connection: it asks for the password, and repeats a denied command on the admin socket.

use outrigger_connect::{ClientOptions, ConnectError};
pub(super) use outrigger_connect::{Endpoints, address};

use super::error::CliError;
use super::output::note;

/// Reads the password from standard input if there is a user without one.
pub(super) fn ask_password(client: &mut ClientOptions) -> Result<(), CliError> {
    if let Some((user, None)) = client.credentials() {
        client.password = Some(outrigger_text::read_password(user).map_err(CliError::Usage)?);
    }
    Ok(())
}

/// [`outrigger_connect::or_socket`] for a command.
pub(super) async fn or_socket<T>(
    endpoints: &Endpoints,
    command: impl AsyncFnMut() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let is_denied = |error: &CliError| error.is_connect(ConnectError::lacks_permission);
    outrigger_connect::or_socket(endpoints, is_denied, note, command).await
}
