// ESLint's rules for the web view. This file is a CommonJS module, so that NODE_PATH can name the
// directory in which the test scripts install ESLint.
const { configs } = require("@eslint/js");

const message = "Data from the cluster is text. Build elements with dom.js.";
const markupSinks = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "write"];
const restrictions = markupSinks.map((property) => ({ property, message }));

module.exports = [
  configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      // tsc reports undefined names, and it knows the browser's globals.
      "no-undef": "off",
      eqeqeq: ["error", "always", { null: "ignore" }],
      "max-len": ["error", 100],
      "max-lines": ["error", 600],
      "max-lines-per-function": ["error", 70],
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-new-func": "error",
      "no-restricted-properties": ["error", ...restrictions],
      "no-shadow": "error",
      "no-var": "error",
      "prefer-const": "error",
    },
  },
];
