"""What clients see of a change of leader, and the benchmark of write gaps."""
