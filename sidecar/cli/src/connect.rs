//! What the command line adds to a connection: it asks for the password, and repeats a denied command on the admin socket.

pub(super) use outrigger_connect::{Asked, Endpoints, address};
use outrigger_connect::{ClientOptions, ConnectError};

use super::error::CliError;
use super::output::note;

/// Reads the password from standard input if there is a user without one.
pub(super) fn ask_password(client: &mut ClientOptions) -> Result<(), CliError> {
    if let Some((user, None)) = client.credentials() {
        client.password = Some(outrigger_text::read_password(user).map_err(CliError::Usage)?);
    }
    Ok(())
}

/// Runs a command for the client port. If that denies a command without credentials, it is repeated on the admin socket, if one is in use.
///
/// The client port comes first, so that a command acts as the local user wherever that is enough.
pub(super) async fn or_socket<T>(
    endpoints: &Endpoints,
    mut command: impl AsyncFnMut() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let denied = match command().await {
        Err(error) if error.is_connect(ConnectError::lacks_permission) => error,
        done => return done,
    };
    if !endpoints.turn_to_socket().await {
        return Err(denied);
    }
    note("the client port denied this command: repeating it as administrator on the admin socket");
    command().await
}
