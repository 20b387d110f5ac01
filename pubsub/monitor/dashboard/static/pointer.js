// Knows what the user aims at, so that it does not move before the click. A finger aims at nothing
// once it is lifted, although :hover stays.

let target = null;

addEventListener("pointerover", (event) => { target = event.target; });
addEventListener("pointerout", () => { target = null; });

// also with the keyboard
export const isAimedAt = (element) => element.contains(target) || element.querySelector(":is(a, button):focus-visible") !== null;
