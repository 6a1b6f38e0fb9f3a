"""Code shared by the suite runners in the parent directory."""
