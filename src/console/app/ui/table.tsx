/** A table. On a phone, each row becomes a block of labelled lines. */
import type { ReactNode } from "react";

export interface Column<Row> {
  readonly label: string;
  readonly cell: (row: Row) => ReactNode;
  /** True if the column is only as wide as its content, which never wraps. */
  readonly fits?: boolean;
  /** True if only a screen reader needs the label. */
  readonly isPlain?: boolean;
}

export function Table<Row>(props: {
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf?: (row: Row) => string;
}) {
  const { columns, rows, keyOf } = props;
  return (
    <table>
      <thead>
        <tr>
          {columns.map(({ label, isPlain }) => (
            <th key={label}>{isPlain ? <span className="unseen">{label}</span> : label}</th>
          ))}
        </tr>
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
