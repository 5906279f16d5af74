"""What JSON makes of values and annotations."""
