/** A button that opens a list. A choice, Escape, or a click elsewhere closes it. */
import { type ReactNode, useEffect, useRef, useState } from "react";
import { Icon } from "./icon.tsx";

export function Dropdown(props: { readonly title: ReactNode; readonly children: ReactNode }) {
  const [isOpen, setOpen] = useState(false);
  const button = useRef<HTMLButtonElement>(null);
  useEffect(() => {
    if (!isOpen) return undefined;
    const closed = new AbortController();
    const close = (event: Event): void => {
      if (event.composedPath().some((each) => each === button.current)) return;
      setOpen(false);
    };
    const onKey = ({ key }: KeyboardEvent): void => {
      if (key !== "Escape") return;
      setOpen(false);
      button.current?.focus();
    };
    addEventListener("click", close, closed);
    addEventListener("keydown", onKey, closed);
    return () => closed.abort();
  }, [isOpen]);
  return (
    <div className="dropdown">
      <button type="button" ref={button} aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {props.title}
        <Icon name="down" />
      </button>
      {isOpen && <div>{props.children}</div>}
    </div>
  );
}
