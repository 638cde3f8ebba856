// The entry for ES modules. It wraps the CommonJS one, so that both have the same classes and state.

export * from "./index.js";
// As for any CommonJS package, `import leasehold from "leasehold"` gives all exports.
export * as default from "./index.js";
