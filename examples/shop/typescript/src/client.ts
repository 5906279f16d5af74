import { readFileSync } from "node:fs";
import { Client } from "@switchyard/sdk";
import { encryption, valueCodecs } from "@switchyard/sdk/values";

const keyFile = process.env.SWITCHYARD_VALUE_KEYS_FILE;
const values = keyFile ? valueCodecs(encryption(readFileSync(keyFile, "utf8"), { refusePlain: true })) : undefined;

// The cluster's addresses, its CA and the API key come from the environment.
export const client = new Client({ strict: true, values });
