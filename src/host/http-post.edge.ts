/** Replaces `http-post.ts` in the edge bundle. These runtimes have only `fetch`. */
export { fetchPost as httpPost } from "./fetch-post.ts";
