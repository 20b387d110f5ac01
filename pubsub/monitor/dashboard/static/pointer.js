// Knows what the user aims at, so that it does not move before the click. A finger aims at nothing
// once it is lifted, although :hover stays.

let target = null;

addEventListener("pointerover", (event) => { target = event.target; });
addEventListener("pointerout", () => { target = null; });

export const isPointedAt = (element) => element.contains(target);

// also with the keyboard
export const isAimedAt = (element) => isPointedAt(element) || element.querySelector(":is(a, button):focus-visible") !== null;
