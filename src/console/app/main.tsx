/** The console's entry point. */
import { createRoot } from "react-dom/client";
import { App } from "./app.tsx";
import { restoreTheme } from "./theme.ts";

restoreTheme();
createRoot(document.querySelector("#root") ?? document.body).render(<App />);
