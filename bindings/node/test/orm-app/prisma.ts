// The application on Prisma.

import { PrismaPg } from "@prisma/adapter-pg";

import { PrismaClient } from "./generated/client.js";
import { settings } from "./shared.js";

export { client } from "./shared.js";
export const prisma = new PrismaClient({ adapter: new PrismaPg(settings().login, { schema: settings().schema }) });
export const close = () => prisma.$disconnect();
