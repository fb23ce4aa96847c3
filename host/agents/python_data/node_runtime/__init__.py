"""Runs a script, or one step of a session, inside the sandbox. docs/design/sessions.md has the formats."""
