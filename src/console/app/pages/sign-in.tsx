/** Asks for a user and password, or for a bearer token. The URL stays, so a link survives it. */
import { type SyntheticEvent, useState } from "react";
import { Client, hasToken, Problem } from "../client.ts";
import { Icon } from "../ui/icon.tsx";
import { Notice } from "../ui/layout.tsx";

const EXPLANATIONS: Readonly<Record<number, string>> = {
  401: "The user or the password is wrong.",
  404: "This server has no users of its own. Use a token, or sign in to the application that serves this page.",
};

export function SignInPage({ onToken }: { readonly onToken: (token: string) => void }) {
  const [usesToken, setUsesToken] = useState(false);
  const [error, setError] = useState(hasToken() ? "Your token is invalid or has expired." : "");
  const submit = (event: SyntheticEvent<HTMLFormElement>): void => {
    event.preventDefault();
    const { token, ...credentials } = Object.fromEntries(new FormData(event.currentTarget));
    if (typeof token === "string") return onToken(token.trim());
    new Client([]).post<{ readonly token: string }>("/login", credentials).then(
      (result) => onToken(result.token),
      (thrown: unknown) => {
        const { status, message } = Problem.of(thrown);
        setError(EXPLANATIONS[status] ?? message);
      },
    );
  };
  return (
    <main className="alone card padded">
      <form className="stack padded" onSubmit={submit} key={String(usesToken)}>
        <h1 className="brand">
          <Icon name="logo" />
          Sign in to Quorate
        </h1>
        {error !== "" && <Notice tone="bad">{error}</Notice>}
        {usesToken ? (
          <label className="field">
            <span>Bearer token</span>
            <input
              name="token"
              type="password"
              pattern=" *[!-~]+ *"
              autoComplete="off"
              required
              autoFocus
            />
          </label>
        ) : (
          <>
            <label className="field">
              <span>User</span>
              <input name="user" autoComplete="username" autoCapitalize="off" required autoFocus />
            </label>
            <label className="field">
              <span>Password</span>
              <input name="password" type="password" autoComplete="current-password" required />
            </label>
          </>
        )}
        <button className="primary">Sign in</button>
        <button
          type="button"
          className="quiet"
          onClick={() => (setUsesToken(!usesToken), setError(""))}
        >
          {usesToken ? "Use a password" : "Use a token"}
        </button>
      </form>
    </main>
  );
}
