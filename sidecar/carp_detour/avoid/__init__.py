"""Routes new connections around the pods of dead hosts."""
