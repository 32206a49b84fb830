"""What a process needs around its work: logs, files, threads, timestamps and endpoints."""
