// Makes users' texts fit into requests.
export const MAX_TEXT = 16 << 10;

/** Replaces halves of surrogate pairs, which the server refuses. */
export const wellFormed = (text: string): string => text.replace(/\p{Cs}/gu, "\uFFFD");

/** A long text loses its middle. The server shortens it further. */
export function fit(text: string): string {
  return wellFormed(text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT / 2)}…${text.slice(-MAX_TEXT / 2)}` : text);
}
