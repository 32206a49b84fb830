"""What all groups of a host share: interfaces, the fence, and the files that survive a restart."""
