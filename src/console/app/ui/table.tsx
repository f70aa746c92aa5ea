/** A table. On a phone, each row becomes a block of labelled lines. */
import type { ReactNode } from "react";

export interface Column<Row> {
  readonly label: string;
  readonly cell: (row: Row) => ReactNode;
  /** True if the column is only as wide as its content, which never wraps. */
  readonly fits?: boolean;
  /** True if only a screen reader needs the label. */
  readonly isPlain?: boolean;
  /** Texts are sorted from A to Z, and numbers from the largest. */
  readonly sortBy?: (row: Row) => number | string;
}

/** `sort` is the label of a column, with `-` in front for the reverse order. */
export function sorted<Row>(rows: readonly Row[], columns: readonly Column<Row>[], sort: string) {
  const { sortBy } = columns.find(({ label }) => label === sort.replace(/^-/, "")) ?? {};
  if (sortBy === undefined) return rows;
  return rows.toSorted((one, other) => {
    const [a, b] = (sort.startsWith("-") ? [other, one] : [one, other]).map(sortBy);
    return typeof a === "string" ? a.localeCompare(String(b)) : Number(b) - Number(a);
  });
}

export function Table<Row>(props: {
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf?: (row: Row) => string;
  /** The order that the caller has given to `sorted`. */
  readonly sort?: string;
  readonly onSort?: (sort: string) => void;
}) {
  const { columns, rows, keyOf, sort = "", onSort } = props;
  const header = ({ label, isPlain, sortBy }: Column<Row>) => {
    if (!onSort || !sortBy || !rows[0])
      return <th key={label}>{isPlain ? <span className="unseen">{label}</span> : label}</th>;
    const cycle = [label, `-${label}`];
    const at = cycle.indexOf(sort);
    const rises = (typeof sortBy(rows[0]) === "string") === (at === 0);
    return (
      <th key={label} aria-sort={at < 0 ? undefined : rises ? "ascending" : "descending"}>
        <button type="button" onClick={() => onSort(cycle[at + 1] ?? "")}>
          {label}
          <span aria-hidden="true">{at < 0 ? "↕" : rises ? "↑" : "↓"}</span>
        </button>
      </th>
    );
  };
  return (
    <table>
      <thead>
        <tr>{columns.map(header)}</tr>
      </thead>
      <tbody>
        {rows.map((row, at) => (
          <tr key={keyOf?.(row) ?? at}>
            {columns.map(({ label, cell, fits, isPlain }) => (
              <td key={label} className={fits ? "fit" : ""} data-label={isPlain ? "" : label}>
                {cell(row)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
