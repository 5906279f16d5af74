// The codecs that the suite asks for. See docs/reference/envelopes.md.
import process from "node:process";
import { directory, encryption, keyDirectory, offload, valueCodecs } from "@switchyard/sdk/values";

const { CONFORMANCE_KEYS, CONFORMANCE_REFUSE_PLAIN, CONFORMANCE_STORE, CONFORMANCE_TENANT_KEYS } = process.env;

const tenants = CONFORMANCE_TENANT_KEYS ? { keys: keyDirectory(CONFORMANCE_TENANT_KEYS) } : undefined;
const codecs = [];
if (CONFORMANCE_KEYS) codecs.push(encryption(CONFORMANCE_KEYS, { refusePlain: !!CONFORMANCE_REFUSE_PLAIN, tenants }));
if (CONFORMANCE_STORE) codecs.push(offload(directory(CONFORMANCE_STORE)));

export const values = codecs.length ? valueCodecs(...codecs) : undefined;
export const encodeLogsAndErrors = !!process.env.CONFORMANCE_ENCODE_TEXTS;
