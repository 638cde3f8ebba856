// Opens the pool or the ORM that a request needs. `test/orms.mjs` in the package describes such a library.

"use strict";

const { DRIVERS } = require("./drivers.cjs");
const { EXTENSIONS } = require("./extensions.cjs");
const { FRAMEWORK, importOrms } = require("./modules.cjs");

const POOL_SIZE = 3;
/** Every caller can have two connections. */
const LARGE_POOL_SIZE = 4 * POOL_SIZE;

/** By the name of a database: the variant of its last request, and the libraries that are open for that. */
const opened = new Map();

function settingsOf({ dialect, host, port, user, password, database }, { isolation, size }, tenant) {
  const login = { host, port, user, password, database };
  if (dialect === "postgres") {
    const options = `-c search_path=${tenant} -c default_transaction_isolation=${isolation.replace(" ", "\\ ")}`;
    return { dialect, login: { ...login, options }, size, schema: tenant.split(",")[0] };
  }
  const setUp = `SET SESSION TRANSACTION ISOLATION LEVEL ${isolation}`;
  return { dialect, login: { ...login, allowPublicKeyRetrieval: true }, size, setUp };
}

/** Returns what distinguishes the libraries of one request from those of another. */
function variantOf({ isolation, options }) {
  const needsTwoConnections =
    options["global read"] === "of another table" ||
    options["global read"] === "of the changed row" ||
    options.extension === "batch around each query" ||
    options.limiter !== undefined;
  return {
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

/** Closes the libraries of another variant, because a server has too few connections for all. */
async function prepareLibraries(request) {
  const variant = JSON.stringify(variantOf(request));
  const last = opened.get(request.database.name);
  if (last?.variant === variant) {
    return;
  }
  for (const library of last?.libraries.values() ?? []) {
    await (await library).close();
  }
  opened.set(request.database.name, { variant, libraries: new Map() });
}

function libraryOf(request, tenant, pool = "usual") {
  const { libraries } = opened.get(request.database.name);
  const name = `${tenant} ${pool}`;
  if (!libraries.has(name)) {
    libraries.set(name, open(request.database, variantOf(request), tenant));
  }
  return libraries.get(name);
}

module.exports = { libraryOf, prepareLibraries };
