// Makes users' texts fit into requests.
export const MAX_TEXT = 16 << 10;

/** A long text loses its middle, and the server shortens it further. The server refuses halves of surrogate pairs. */
export function fit(text: string): string {
  const short = text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT / 2)}…${text.slice(-MAX_TEXT / 2)}` : text;
  return short.toWellFormed();
}
