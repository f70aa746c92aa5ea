/** The files of the application. `tools/build-console.ts` writes the module that this declares. */

/** Maps the name of each file to its content type, and to its content as base64 of gzip. */
export declare const ASSETS: ReadonlyMap<string, { readonly type: string; readonly gzip: string }>;
