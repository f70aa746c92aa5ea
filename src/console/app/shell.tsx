/** The frame around every page: search, namespace and navigation. */
import { type ReactNode, useEffect, useRef, useState } from "react";
import { hasToken, setToken } from "./client.ts";
import { label, plural } from "./format.ts";
import { useLive } from "./live.ts";
import type { Page } from "./messages.ts";
import { useBackendTime } from "./pages/store.tsx";
import { go, linkTo, useRoute } from "./route.ts";
import { KindsInUse, useSession } from "./session.ts";
import { switchTheme } from "./theme.ts";
import { Dropdown } from "./ui/dropdown.tsx";
import { Icon } from "./ui/icon.tsx";
import { Copy } from "./ui/value.tsx";

export function Shell({ children }: { readonly children: ReactNode }) {
  const { about, client } = useSession();
  const { page, name, id } = useRoute();
  const [isMenuOpen, setMenuOpen] = useState(false);
  const main = useRef<HTMLElement>(null);
  useBackendTime();
  // The keyboard and a screen reader continue on the new page.
  useEffect(() => {
    scrollTo(0, 0);
    if (page !== "search") main.current?.focus({ preventScroll: true });
  }, [page, name, id]);
  const link = (target: string, text: string) => (
    <li key={target}>
      <a
        href={linkTo({ page: target })}
        aria-current={target === page ? "page" : undefined}
        onClick={() => setMenuOpen(false)}
      >
        <Icon name={target || "overview"} />
        {text}
      </a>
    </li>
  );
  const inUse = useLive(
    [],
    async (signal) => (await client.get<{ kinds: string[] }>("/kinds", {}, signal)).kinds,
    { everyMs: page === "" ? 3_000 : 30_000, size: Number(page === "") },
  );
  const kinds = (areUsed: boolean) =>
    about.primitives
      .filter(({ kind }) => [page, ...(inUse.data ?? [])].includes(kind) === areUsed)
      .map(({ kind }) => link(kind, label(plural(kind))));
  return (
    <div className="shell">
      <header className="top">
        <button
          type="button"
          className="quiet menu"
          aria-label="Menu"
          aria-expanded={isMenuOpen}
          onClick={() => setMenuOpen(!isMenuOpen)}
        >
          <Icon name="menu" />
        </button>
        <a className="brand" href={linkTo({ page: "" })}>
          <Icon name="logo" />
          Quorate
        </a>
        <Search />
        <Tools />
      </header>
      <nav className={`side ${isMenuOpen ? "open" : ""}`} aria-label="Pages">
        <ul>
          {[link("", "Overview"), link("waits", "Wait graph"), link("store", "Store")]}
          {about.hasMeshes && link("meshes", "Meshes")}
        </ul>
        <h2>Primitives</h2>
        <ul>{kinds(true)}</ul>
        <details>
          <summary>More</summary>
          <ul>{kinds(false)}</ul>
        </details>
      </nav>
      <main ref={main} tabIndex={-1} className="stack">
        <KindsInUse value={inUse}>{children}</KindsInUse>
      </main>
    </div>
  );
}

/** The key `/` moves the cursor here. Enter opens the first result. */
function Search() {
  const { page, search = "" } = useRoute();
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      if (event.key !== "/" || document.activeElement?.matches("input, textarea, select")) return;
      event.preventDefault();
      input.current?.select();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  const openFirst = (): void => {
    if (page === "search") document.querySelector<HTMLElement>("main a.line")?.click();
  };
  return (
    <div className="search" role="search">
      <Icon name="search" />
      <input
        ref={input}
        type="search"
        aria-label="Find an id or a name"
        placeholder="Find an id or a name, such as order-42"
        spellCheck={false}
        autoCapitalize="off"
        value={page === "search" ? search : ""}
        onChange={({ target }) =>
          go({ page: "search", search: target.value }, page === "search" ? "replace" : "push")
        }
        onKeyDown={({ key }) => key === "Enter" && openFirst()}
      />
      <kbd aria-hidden="true">/</kbd>
    </div>
  );
}

function Tools() {
  const { about } = useSession();
  const { namespace } = useRoute();
  return (
    <div className="row tools">
      {about.access === "read" && <span className="badge warn">read-only</span>}
      <Dropdown title={namespace.join(" / ") || "Namespace"}>
        <Namespaces />
      </Dropdown>
      <span className="wide-only">
        <Copy what="Copy the link to this view" icon="link" text={() => location.href} />
      </span>
      <button
        type="button"
        className="quiet"
        title="Light or dark"
        aria-label="Light or dark"
        onClick={switchTheme}
      >
        <Icon name="theme" />
      </button>
      {hasToken() && (
        <button
          type="button"
          className="quiet"
          onClick={() => (setToken(undefined), location.reload())}
        >
          Sign out
        </button>
      )}
    </div>
  );
}

/** A user who may not list the namespaces can still type the name of their own. */
function Namespaces() {
  const { client } = useSession();
  const { namespace } = useRoute();
  const [prefix, setPrefix] = useState("");
  const { data } = useLive([prefix], (signal) =>
    client.get<Page<{ readonly name: string }>>("/namespaces", { prefix, limit: 30 }, signal),
  );
  const inside = (name: string) => ({ page: "", namespace: [...namespace, name] });
  return (
    <>
      <input
        autoFocus
        aria-label="Name of a namespace"
        placeholder="Name of a namespace"
        value={prefix}
        onClick={(event) => event.stopPropagation()}
        onChange={({ target }) => setPrefix(target.value)}
        onKeyDown={({ key }) => key === "Enter" && prefix !== "" && go(inside(prefix))}
      />
      {namespace.length > 0 && (
        <a href={linkTo({ page: "", namespace: namespace.slice(0, -1) })}>
          ← Back to {namespace.at(-2) ?? "the top level"}
        </a>
      )}
      {data?.items.map(({ name }) => (
        <a key={name} href={linkTo(inside(name))}>
          {name}
        </a>
      ))}
      {data?.items.length === 0 && <p className="muted">No namespaces found in here.</p>}
      {data?.next !== undefined && <p className="muted">Type to find more.</p>}
    </>
  );
}
