"""Plays one table of scenarios against `helio work` and the workers for Rust, Python, asyncio and TypeScript."""
