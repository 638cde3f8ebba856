// Sends requests to the server. The bearer token is kept until the tab is closed.

const TOKEN_KEY = `leasehold.token:${location.pathname}`;
const TIMEOUT_MS = 20_000;

/** A failed request. The status is 0 if there was no answer. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Reads a setting, or writes it if there is a value. Browsers may deny access to storage.
 * @param {"localStorage" | "sessionStorage"} storage
 * @param {string} key
 * @param {string} [value]
 */
export function setting(storage, key, value) {
  try {
    if (value !== undefined) window[storage].setItem(key, value);
    return window[storage].getItem(key) ?? "";
  } catch {
    return value ?? "";
  }
}

let token = setting("sessionStorage", TOKEN_KEY);

export const hasToken = () => token !== "";

/** @param {string} secret */
export function setToken(secret) {
  token = setting("sessionStorage", TOKEN_KEY, secret);
}

/**
 * @param {string} method
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<any>}
 */
export async function request(method, path, body) {
  const headers = new Headers(body ? { "Content-Type": "application/json" } : {});
  if (token) headers.set("Authorization", `Bearer ${token}`);
  let response;
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    response = await fetch(path, { method, headers, body: body && JSON.stringify(body), cache: "no-store", signal });
    if (response.ok) return await response.json();
  } catch {
    throw new ApiError(0, "The server did not answer.");
  }
  const problem = await response.json().catch(() => null);
  const parts = [problem?.detail ?? `the server answered with status ${response.status}`, problem?.hint];
  throw new ApiError(response.status, parts.filter(Boolean).map(sentence).join(" "));
}

/** @param {string} text */
export const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.?]$/.test(text) ? "" : "."}`;

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
