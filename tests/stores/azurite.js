// Runs Azurite in memory with the container "backups": node azurite.js HOST PORT KEY
const { createHmac } = require("node:crypto");

const [host, port, key] = process.argv.slice(2);
process.env.AZURITE_ACCOUNTS = `account:${key}`;
const flags = ["--inMemoryPersistence", "--disableTelemetry", "--blobHost", host, "--blobPort", port];
process.argv.splice(2, 3, ...flags);
require("azurite/dist/src/blob/main.js");

function createContainer() {
  const headers = { "x-ms-date": new Date().toUTCString(), "x-ms-version": "2023-11-03" };
  const signed = Object.entries(headers).map(([name, value]) => `${name}:${value}\n`);
  const text = `PUT${"\n".repeat(12)}${signed.join("")}/account/account/backups\nrestype:container`;
  const signature = createHmac("sha256", Buffer.from(key, "base64")).update(text).digest("base64");
  headers.authorization = `SharedKey account:${signature}`;
  const url = `http://${host}:${port}/account/backups?restype=container`;
  fetch(url, { method: "PUT", headers }).catch(() => setTimeout(createContainer, 100));
}
createContainer();
