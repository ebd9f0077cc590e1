// The code is CommonJS, because Jest cannot load an ES module without extra flags.
export { TestServer, withServer } from "./refjs-test.cjs";
