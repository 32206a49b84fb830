"""What a member does with the client list in each role. ``clients/group.py`` chooses the phase."""
