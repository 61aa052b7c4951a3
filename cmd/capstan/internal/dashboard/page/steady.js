// Keeps the rows of a table in place while their figures vary a little.

const places = new Map(); // by table, the index that each key had at the last drawing

// steady returns rows in their previous order, with new ones at the end. A row moves above another only
// if outranks(row, other), which should need a clear lead.
export function steady(table, rows, key, outranks) {
  const previous = places.get(table) ?? new Map();
  const place = (row) => previous.get(key(row)) ?? previous.size;
  const ordered = [];
  for (const row of rows.toSorted((a, b) => place(a) - place(b))) {
    const beaten = ordered.findIndex((other) => outranks(row, other));
    ordered.splice(beaten < 0 ? ordered.length : beaten, 0, row);
  }
  places.set(table, new Map(ordered.map((row, i) => [key(row), i])));
  return ordered;
}
