/** The keys under which the processes of the kill test record their commands. */
import { utf8, type Bytes } from "../../../src/base/bytes.ts";

/** A key suffix that sorts after every command number. */
export const END = "~";

export function listKey(name: string, number: number | string): Bytes {
  return utf8(`done/${name}/${number}`);
}
