// Answers each request with a greeting.
addEventListener("fetch", (event) => event.respondWith(greet(event.request)));

async function greet(request) {
  const name = new URL(request.url).searchParams.get("name") ?? (await request.text());
  return Response.json({ greeting: `Hello, ${name}!` });
}
