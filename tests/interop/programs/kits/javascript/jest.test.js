const { withServer } = require("refjs-test");

test("a cluster has three URLs", withServer((server) => expect(server.urls).toHaveLength(3), { size: 3 }), 60_000);
