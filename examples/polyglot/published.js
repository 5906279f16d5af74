// The published pictures are files in a directory that the pipeline and the web server share.
import { readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";

const directory = process.env.PUBLISHED;
if (!directory) throw new Error("Set PUBLISHED to the directory for published pictures.");
const fileOf = (id) => join(directory, `${id}.svg`);

/** Returns the picture's URL. It is safe to repeat, as a step must be, and nobody sees half a file. */
export async function publish(id, svg) {
  await writeFile(`${fileOf(id)}.part`, svg);
  await rename(`${fileOf(id)}.part`, fileOf(id));
  return `/published/${id}`;
}

export const readPublished = (id) => readFile(fileOf(id));
