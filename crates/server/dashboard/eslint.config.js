// Paths are relative to the repository's root, where `npm run lint` starts ESLint.

const errors = (names) =>
  Object.fromEntries(
    names
      .trim()
      .split(/\s+/)
      .map((name) => [name, "error"]),
  );
const globals = (names) =>
  Object.fromEntries(
    names
      .trim()
      .split(/\s+/)
      .map((name) => [name, "readonly"]),
  );
const markupSinks = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "createContextualFragment"];

export default [
  { ignores: ["**/node_modules/", "**/venv/", "**/.venv/"] },
  {
    files: ["**/*.{js,mjs}"],
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      ...errors(`
        array-callback-return eqeqeq for-direction no-async-promise-executor no-cond-assign no-const-assign
        no-constant-binary-expression no-constant-condition no-debugger no-dupe-args no-dupe-else-if no-dupe-keys
        no-duplicate-case no-duplicate-imports no-empty no-eval no-fallthrough no-func-assign no-implied-eval
        no-import-assign no-invalid-regexp no-irregular-whitespace no-loss-of-precision no-new-func no-redeclare
        no-script-url no-self-assign no-self-compare no-shadow no-sparse-arrays no-throw-literal no-undef
        no-unexpected-multiline no-unreachable no-unsafe-finally no-unsafe-negation no-unsafe-optional-chaining
        no-unused-vars no-useless-catch no-useless-escape no-var prefer-const use-isnan valid-typeof
      `),
      "max-lines": ["error", 600],
    },
  },
  {
    files: ["crates/server/dashboard/public/*.js"],
    rules: {
      // tsc knows the browser's globals, and checks them.
      "no-undef": "off",
      "no-console": "error",
      "no-restricted-properties": [
        "error",
        ...markupSinks.map((property) => ({ property, message: "Names and notes must stay text." })),
      ],
    },
  },
  {
    files: ["testing/http/**/*.{js,mjs}"],
    languageOptions: {
      globals: globals(`
        AbortController AbortSignal Buffer Headers Request Response TextDecoder TextDecoderStream TextEncoder URL
        URLSearchParams clearInterval clearTimeout console crypto fetch performance process setInterval setTimeout
      `),
    },
  },
];
