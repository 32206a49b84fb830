"""The decisions of the detour. These modules do no input or output, and read no clock."""
