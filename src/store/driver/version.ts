/** The version that this implementation reports. */
export const VERSION = "0.1.0";
