// The codecs that the suite asks for. See docs/reference/envelopes.md.
import process from "node:process";
import { directory, encryption, offload, valueCodecs } from "@switchyard/sdk/values";

const { CONFORMANCE_KEYS, CONFORMANCE_REFUSE_PLAIN, CONFORMANCE_STORE } = process.env;

const codecs = [];
if (CONFORMANCE_KEYS) codecs.push(encryption(CONFORMANCE_KEYS, { refusePlain: !!CONFORMANCE_REFUSE_PLAIN }));
if (CONFORMANCE_STORE) codecs.push(offload(directory(CONFORMANCE_STORE)));

export const values = codecs.length ? valueCodecs(...codecs) : undefined;
