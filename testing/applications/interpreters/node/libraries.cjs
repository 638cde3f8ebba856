// Opens the pool or the ORM that a request needs. `test/orms.mjs` in the package describes such a library.

"use strict";

const { DRIVERS } = require("./drivers.cjs");
const { EXTENSIONS } = require("./extensions.cjs");
const { FRAMEWORK, importOrms } = require("./modules.cjs");

const POOL_SIZE = 3;
/** Every caller can have two connections. */
const LARGE_POOL_SIZE = 4 * POOL_SIZE;

/** The libraries without an extension and with the usual size, which serve later requests too. */
const usual = new Map();
const special = { variant: undefined, libraries: new Map() };

function settingsOf({ dialect, host, port, user, password, database }, { isolation, size }, tenant) {
  const login = { host, port, user, password, database };
  if (dialect === "postgres") {
    const options = `-c search_path=${tenant} -c default_transaction_isolation=${isolation.replace(" ", "\\ ")}`;
    return { dialect, login: { ...login, options }, size, schema: tenant };
  }
  const setUp = `SET SESSION TRANSACTION ISOLATION LEVEL ${isolation}`;
  return { dialect, login: { ...login, allowPublicKeyRetrieval: true }, size, setUp };
}

/** Returns what distinguishes the libraries of one request from those of another. */
function variantOf({ database, isolation, options }) {
  const needsTwoConnections =
    options["global read"] === "of another table" ||
    options["global read"] === "of the changed row" ||
    options.extension === "batch around each query" ||
    options.limiter !== undefined;
  return {
    database: database.name,
    isolation: options.isolation === "of the transaction" ? "read committed" : isolation,
    size: needsTwoConnections ? LARGE_POOL_SIZE : POOL_SIZE,
    extension: options.extension,
  };
}

async function open(database, variant, tenant) {
  const openLibrary = DRIVERS[FRAMEWORK] ?? (await importOrms()).ORMS[FRAMEWORK];
  const library = await openLibrary(settingsOf(database, variant, tenant));
  return variant.extension ? EXTENSIONS[variant.extension](library) : library;
}

function libraryOf(request, tenant, pool = "usual") {
  const variant = variantOf(request);
  const libraries = variant.size === POOL_SIZE && !variant.extension ? usual : special.libraries;
  const name = JSON.stringify([variant, tenant, pool]);
  if (!libraries.has(name)) {
    libraries.set(name, open(request.database, variant, tenant));
  }
  return libraries.get(name);
}

/** The servers do not allow enough connections to keep a pool of each variant. */
async function closeUnusedLibraries(request) {
  const variant = JSON.stringify(variantOf(request));
  if (variant === special.variant) {
    return;
  }
  for (const library of special.libraries.values()) {
    await (await library).close();
  }
  special.libraries.clear();
  special.variant = variant;
}

module.exports = { closeUnusedLibraries, libraryOf };
