// Loads the package under test, and the drivers, which are among its development dependencies.

"use strict";

const { createRequire } = require("node:module");
const { resolve } = require("node:path");

const [PACKAGE, FRAMEWORK] = process.argv.slice(2);

const fromPackage = createRequire(resolve(PACKAGE, "package.json"));
const importOrms = () => import(resolve(PACKAGE, "test/orms.mjs"));

module.exports = { FRAMEWORK, fromPackage, importOrms };
