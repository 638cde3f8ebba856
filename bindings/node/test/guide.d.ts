// What the guide's samples take from earlier samples and from the reader's application. `guide.test.mjs` supplies it.

declare const client: import("leasehold").Client;
declare const schedule: import("leasehold").Schedule;
declare const shutdown: AbortController;
declare const server: import("node:http").Server;
declare const logger: Console;
declare const database: { query(text: string, values: unknown[]): Promise<{ rowCount: number | null }> };

declare function deleteExpiredCarts(): Promise<void>;
declare function exportCatalogue(): Promise<void>;
declare function importCatalogue(): Promise<void>;
declare function refreshThumbnails(signal: AbortSignal): Promise<void>;
declare function relayNextBatch(token: number, signal: AbortSignal): Promise<void>;
declare function renderReport(): string;
declare function saveAddress(customer: string): Promise<void>;
declare function saveTaxRegion(customer: string): Promise<void>;
declare function sendReport(day: Date | undefined, signal: AbortSignal): Promise<void>;
declare function ship(order: string, signal: AbortSignal): Promise<void>;
declare function syncAccount(account: string, signal: AbortSignal): Promise<void>;
declare function transfer(from: string, to: string): Promise<void>;
