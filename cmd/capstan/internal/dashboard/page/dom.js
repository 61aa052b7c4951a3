// Builds and updates elements. Every string passes through printable() and becomes a text node or
// an attribute's value: nothing is ever parsed as markup.

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "g", "path", "line", "circle", "text"]);
const SHORT_ESCAPES = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

// printable writes control characters, line separators and direction overrides as escapes, as the
// command line does.
export function printable(text) {
  return String(text).replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, (char) => {
    const hex = char.codePointAt(0).toString(16);
    return SHORT_ESCAPES[char] ?? (char < "\x80" ? "\\x" + hex.padStart(2, "0") : "\\u" + hex.padStart(4, "0"));
  });
}

// h("td.num", {title}, ...children) makes an element. The attributes may be left out. "vars" sets
// CSS variables, and data attributes keep their exact value.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = SVG_TAGS.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
  const { vars = {}, class: more, ...attributes } = children[0]?.constructor === Object ? children.shift() : {};
  for (const name of [...classes, more].filter(Boolean)) element.classList.add(name);
  for (const [name, value] of Object.entries(vars)) element.style.setProperty("--" + name, value);
  for (const [name, value] of Object.entries(attributes)) {
    if (value != null) element.setAttribute(name, name.startsWith("data-") ? value : printable(value));
  }
  for (const child of children.flat(Infinity)) {
    if (child instanceof Node) element.append(child);
    else if (child || child === 0) element.append(printable(child));
  }
  return element;
}

// show makes children the contents of an element. It keeps the nodes that are there where it can,
// so that the focus, a selection and scroll positions survive.
export function show(element, ...children) {
  patchChildren(element, h("div", children));
}

function patchChildren(element, model) {
  const wanted = [...model.childNodes];
  while (element.childNodes.length > wanted.length) element.lastChild.remove();
  wanted.forEach((node, i) => {
    const old = element.childNodes[i];
    if (!old) element.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (!old.isEqualNode(node)) patch(old, node);
  });
}

function patch(old, node) {
  if (node instanceof Text) {
    old.data = node.data;
    return;
  }
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of node.attributes) {
    if (name === "style") old.style.cssText = value; // the policy forbids setting the attribute
    else old.setAttribute(name, value);
  }
  patchChildren(old, node);
}
