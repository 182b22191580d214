import js from "@eslint/js";

// TypeScript reports undefined names, and knows the globals of browsers and of Node.js.
export default [js.configs.recommended, { rules: { "no-undef": "off", eqeqeq: "error" } }];
