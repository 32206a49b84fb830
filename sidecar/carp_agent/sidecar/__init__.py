"""Talks to the sidecar on its control socket. ``SIDECAR.md`` says what the agent relies on."""
